package flowcache

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
)

// Lease is how long a flow skips the bridge. It bounds the delay of a changed rule and of a moved container.
const Lease = 20 * time.Millisecond

// The programs' variables, as offsets from the frame pointer. A key is the ingress port, two bytes of padding, and the frame up to the end
// of its ports. Lengths, ID, checksum and most of IPv6's flow label are zero in it.
const (
	keySize, valueSize = 64, 16

	keyAt   = -keySize
	frameAt = keyAt + 6
	ipAt    = frameAt + ethernetLen
	valueAt = keyAt - valueSize
	flagsAt = valueAt - 8
	savedAt = flagsAt + 4 // the ports, while the key lacks them; or a key of the stations

	valueExpiry, valuePort = 0, 8 // offsets in a value
)

// Offsets in struct __sk_buff (include/uapi/linux/bpf.h).
const (
	skbLen         = 0
	skbProtocol    = 16
	skbVLANPresent = 20
	skbIngress     = 36
	skbIfindex     = 40
	skbTCIndex     = 44
)

const (
	ethernetLen = 14
	portsLen    = 4
	tcpFlags    = 13 // offset in the TCP header

	tcpFIN, tcpSYN, tcpRST, tcpACK = 0x01, 0x02, 0x04, 0x10

	missed     = 0x5765     // "We": the tc_index of a frame that ingress has left to the bridge
	missedWide = missed + 1 // the same, if the flow has no ports
	nextFilter = -1         // TCX_NEXT

	skb   = asm.R6 // holds the context across calls
	flags = asm.R9 // TCP's FIN, SYN, RST and ACK; 0 for UDP
	ports = asm.R7 // the address of the ports in the key
)

// entry returns the ingress program. It runs the program in gate, if there is one. It claims the largest stack first: without a JIT
// compiler, some kernels give that program only this one's stack, and crash.
func entry(gate *ebpf.Map) asm.Instructions {
	const maxStack = 512
	return program(asm.Instructions{asm.StoreImm(asm.RFP, -maxStack, 0, asm.Word), asm.LoadMapPtr(asm.R2, gate.FD()), asm.Mov.Imm(asm.R3, 0), asm.FnTailCall.Call()})
}

// lookup returns the program that redirects the frames of recorded flows, and marks the others for record. It runs count just before it
// redirects a frame.
func lookup(flows *ebpf.Map, grain Grain, count asm.Instructions) asm.Instructions {
	crossSYN := asm.Instructions{asm.JSet.Imm(flags, tcpSYN, "pass")}
	prepare, restore := slices.Concat(mark(missed), crossSYN), asm.Instructions{}
	switch grain {
	case Connections:
		prepare = slices.Concat(asm.Instructions{asm.JSet.Imm(flags, tcpFIN|tcpRST, "pass")}, prepare)
	case Addresses:
		prepare = slices.Concat(mark(missedWide), asm.Instructions{
			asm.LoadMem(asm.R1, ports, 0, asm.Word), asm.StoreMem(asm.RFP, savedAt, asm.R1, asm.Word), asm.StoreImm(ports, 0, 0, asm.Word),
		})
		restore = asm.Instructions{asm.LoadMem(asm.R1, asm.RFP, savedAt, asm.Word), asm.StoreMem(ports, 0, asm.R1, asm.Word)}
	}
	return program(mark(0), readKey(true), prepare, withKey(flows), asm.Instructions{
		asm.FnMapLookupElem.Call(),
		asm.JEq.Imm(asm.R0, 0, "pass"),
		asm.LoadMem(asm.R8, asm.R0, valuePort, asm.DWord),
		asm.LoadMem(asm.R1, asm.R0, valueExpiry, asm.DWord),
		asm.StoreMem(asm.RFP, valueAt+valueExpiry, asm.R1, asm.DWord),
		asm.FnKtimeGetNs.Call(),
		asm.LoadMem(asm.R1, asm.RFP, valueAt+valueExpiry, asm.DWord),
		asm.JGT.Reg(asm.R0, asm.R1, "pass"),
	}, mark(0), restore, count, asm.Instructions{
		asm.Mov.Reg(asm.R1, asm.R8),
		asm.Mov.Imm(asm.R2, 0),
		asm.FnRedirect.Call(),
		asm.Return(),
	})
}

// record returns the egress program, which records the flows that the bridge sends to a port. It ignores frames for other addresses than
// the port's entry in stations, which the bridge has only flooded. That entry is zero for a port that gets no such frames.
func record(flows, stations *ebpf.Map) asm.Instructions {
	addressed := slices.Concat(asm.Instructions{
		asm.LoadMem(asm.R1, skb, skbIfindex, asm.Word),
		asm.StoreMem(asm.RFP, savedAt, asm.R1, asm.Word),
	}, address(asm.R2, savedAt), asm.Instructions{
		asm.LoadMapPtr(asm.R1, stations.FD()),
		asm.FnMapLookupElem.Call(),
		asm.JEq.Imm(asm.R0, 0, "pass"),
		asm.LoadMem(asm.R1, asm.R0, 0, asm.DWord),
		asm.JEq.Imm(asm.R1, 0, "addressed"),
	})
	for i := int16(0); i < int16(len(runtime.MAC{})); i += 2 {
		addressed = append(addressed, asm.LoadMem(asm.R1, asm.RFP, frameAt+i, asm.Half), asm.LoadMem(asm.R2, asm.R0, i, asm.Half), asm.JNE.Reg(asm.R1, asm.R2, "pass"))
	}
	return program(asm.Instructions{
		asm.LoadMem(asm.R8, skb, skbTCIndex, asm.Word),
		asm.JLT.Imm(asm.R8, missed, "pass"),
		asm.JGT.Imm(asm.R8, missedWide, "pass"),
	}, mark(0), readKey(false), addressed, asm.Instructions{
		asm.JEq.Imm(asm.R8, missed, "record").WithSymbol("addressed"),
		asm.StoreImm(ports, 0, 0, asm.Word),
		asm.FnKtimeGetNs.Call().WithSymbol("record"),
		asm.Add.Imm(asm.R0, int32(Lease)),
		asm.StoreMem(asm.RFP, valueAt+valueExpiry, asm.R0, asm.DWord),
		asm.LoadMem(asm.R1, skb, skbIfindex, asm.Word),
		asm.StoreMem(asm.RFP, valueAt+valuePort, asm.R1, asm.DWord),
	}, withKey(flows), address(asm.R3, valueAt), asm.Instructions{
		asm.Mov.Imm(asm.R4, unix.BPF_ANY),
		asm.FnMapUpdateElem.Call(),
	})
}

// program joins the parts of a program. They end at the label "pass", which leaves the frame alone.
func program(parts ...asm.Instructions) asm.Instructions {
	return slices.Concat(asm.Instructions{asm.Mov.Reg(skb, asm.R1)}, slices.Concat(parts...),
		asm.Instructions{asm.Mov.Imm(asm.R0, nextFilter).WithSymbol("pass"), asm.Return()})
}

// readKey builds the frame's key. It jumps to "pass" if the frame must cross the bridge. withFlags also loads flags.
func readKey(withFlags bool) asm.Instructions {
	start := asm.Instructions{asm.Mov.Imm(flags, 0), asm.LoadMem(asm.R1, skb, skbVLANPresent, asm.Word), asm.JNE.Imm(asm.R1, 0, "pass")}
	for at := int16(keyAt); at < 0; at += 8 {
		start = append(start, asm.StoreMem(asm.RFP, at, asm.R1, asm.DWord))
	}
	start = append(start, asm.LoadMem(asm.R1, skb, skbIngress, asm.Word), asm.StoreMem(asm.RFP, keyAt, asm.R1, asm.Word))
	return slices.Concat(
		start, readHeaders(ip4, withFlags, "ip4", "ip6"), readHeaders(ip6, withFlags, "ip6", "pass"),
		asm.Instructions{asm.LoadMem(asm.R1, asm.RFP, frameAt, asm.Byte).WithSymbol("read"), asm.JSet.Imm(asm.R1, 1, "pass")}, // multicast
	)
}

// ipHeader describes the header of IPv4 or IPv6.
type ipHeader struct {
	etherType uint16
	size      int32
	protocol  int16            // offset
	addresses []int16          // offsets
	linkLocal netip.Prefix     // of at most 16 bits
	varying   []int16          // offsets of the 16-bit fields that differ within a flow
	checks    asm.Instructions // jump to "pass" if no ports follow the header
}

var (
	ip4 = ipHeader{
		etherType: unix.ETH_P_IP, size: 20, protocol: 9, addresses: []int16{12, 16}, linkLocal: netip.MustParsePrefix("169.254.0.0/16"),
		varying: []int16{2, 4, 10},
		checks: asm.Instructions{ // RFC 791, section 3.1
			asm.LoadMem(asm.R1, asm.RFP, ipAt, asm.Byte),
			asm.JNE.Imm(asm.R1, 0x45, "pass"), // options
			asm.LoadMem(asm.R1, asm.RFP, ipAt+6, asm.Half),
			asm.JSet.Imm(asm.R1, raw16(0x3f, 0xff), "pass"), // a fragment
		},
	}
	ip6 = ipHeader{
		etherType: unix.ETH_P_IPV6, size: 40, protocol: 6, addresses: []int16{8, 24}, linkLocal: netip.MustParsePrefix("fe80::/10"),
		varying: []int16{2, 4},
	}
)

// rawType returns the EtherType as skbProtocol has it.
func (ip ipHeader) rawType() int32 { return raw16(byte(ip.etherType>>8), byte(ip.etherType)) }

// readHeaders copies the headers of one IP version to the key and jumps to "read". It jumps to otherwise if the frame has another type.
func readHeaders(ip ipHeader, withFlags bool, label, otherwise string) asm.Instructions {
	out := slices.Concat(asm.Instructions{
		asm.LoadMem(asm.R1, skb, skbProtocol, asm.Word).WithSymbol(label),
		asm.JNE.Imm(asm.R1, ip.rawType(), otherwise),
	}, load(frameAt, 0, ethernetLen+ip.size+portsLen), address(ports, ipAt+ip.size), ip.checks)
	for _, at := range ip.addresses { // the host tracks packets to link-local addresses, see runtime.BridgedRules
		out = append(out, asm.LoadMem(asm.R1, asm.RFP, ipAt+at, asm.Half), asm.And.Imm(asm.R1, raw16(net.CIDRMask(ip.linkLocal.Bits(), 32)...)),
			asm.JEq.Imm(asm.R1, raw16(ip.linkLocal.Addr().AsSlice()...), "pass"))
	}
	for _, at := range ip.varying {
		out = append(out, asm.StoreImm(asm.RFP, ipAt+at, 0, asm.Half))
	}
	out = append(out,
		asm.LoadMem(asm.R1, asm.RFP, ipAt+ip.protocol, asm.Byte),
		asm.JEq.Imm(asm.R1, unix.IPPROTO_UDP, "read"),
		asm.JNE.Imm(asm.R1, unix.IPPROTO_TCP, "pass"),
	)
	if withFlags {
		out = slices.Concat(out, load(flagsAt, ethernetLen+ip.size+tcpFlags, 1), asm.Instructions{
			asm.LoadMem(flags, asm.RFP, flagsAt, asm.Byte), asm.And.Imm(flags, tcpFIN|tcpSYN|tcpRST|tcpACK),
		})
	}
	return append(out, asm.Ja.Label("read"))
}

// load copies size bytes of the frame to a variable. It jumps to "pass" if the frame is too short.
func load(to, from, size int32) asm.Instructions {
	return append(address(asm.R3, to),
		asm.Mov.Reg(asm.R1, skb), asm.Mov.Imm(asm.R2, from), asm.Mov.Imm(asm.R4, size), asm.FnSkbLoadBytes.Call(), asm.JNE.Imm(asm.R0, 0, "pass"))
}

// withKey loads the first two arguments of a lookup or an update.
func withKey(flows *ebpf.Map) asm.Instructions {
	return append(address(asm.R2, keyAt), asm.LoadMapPtr(asm.R1, flows.FD()))
}

// address loads the address of a variable.
func address(r asm.Register, at int32) asm.Instructions {
	return asm.Instructions{asm.Mov.Reg(r, asm.RFP), asm.Add.Imm(r, at)}
}

// mark sets the frame's tc_index.
func mark(index int32) asm.Instructions {
	return asm.Instructions{asm.Mov.Imm(asm.R1, index), asm.StoreMem(skb, skbTCIndex, asm.R1, asm.Word)}
}

// raw16 returns the value that a 16-bit load of these bytes yields.
func raw16(b ...byte) int32 { return int32(binary.NativeEndian.Uint16(b)) }
