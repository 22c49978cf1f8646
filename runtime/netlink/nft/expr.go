package nft

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"
	"golang.org/x/sys/unix"
)

// Expr is a part of a rule: expressions that load registers, match or act. A failed match ends the rule. A nil Expr matches every packet.
type Expr []expr.Any

// Seq concatenates parts of a rule.
func Seq(parts ...Expr) Expr { return slices.Concat(parts...) }

// R0 is the first register. Functions without a register argument use it.
const R0 = unix.NFT_REG_1

// Reg returns the n-th four-byte register. A wider value extends into the following registers. The result is in the form in which the
// kernel lists it, so that Equal works.
func Reg(n uint32) uint32 {
	if n%4 == 0 {
		return R0 + n/4
	}
	return unix.NFT_REG32_00 + n
}

// U16 encodes a port or an EtherType.
func U16(v uint16) []byte { return binary.BigEndian.AppendUint16(nil, v) }

// Native32 encodes a number in host byte order, as the kernel stores metadata in a register.
func Native32(v uint32) []byte { return binary.NativeEndian.AppendUint32(nil, v) }

// IfName pads an interface name for an exact comparison. An unpadded name matches as a prefix.
func IfName(name string) []byte {
	b := make([]byte, unix.IFNAMSIZ)
	copy(b, name)
	return b
}

// Link loads bytes of the Ethernet header.
func Link(offset, length, to uint32) Expr {
	return Expr{&expr.Payload{Base: expr.PayloadBaseLLHeader, Offset: offset, Len: length, DestRegister: to}}
}

// Network loads bytes of the IP or ARP header.
func Network(offset, length, to uint32) Expr {
	return Expr{&expr.Payload{Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: length, DestRegister: to}}
}

// Transport loads bytes of the transport header.
func Transport(offset, length, to uint32) Expr {
	return Expr{&expr.Payload{Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: length, DestRegister: to}}
}

// FragmentHeader loads bytes of the IPv6 fragment header. A packet without that header does not match.
func FragmentHeader(offset, length, to uint32) Expr {
	return Expr{&expr.Exthdr{Type: unix.IPPROTO_FRAGMENT, Offset: offset, Len: length, DestRegister: to}}
}

// Meta loads the metadata that an NFT_META constant names.
func Meta(key, to uint32) Expr { return Expr{&expr.Meta{Key: expr.MetaKey(key), Register: to}} }

// L4Proto loads the transport protocol, skipping IPv6 extension headers.
func L4Proto(to uint32) Expr { return Meta(unix.NFT_META_L4PROTO, to) }

// Constant loads data.
func Constant(to uint32, data ...byte) Expr { return Expr{&expr.Immediate{Register: to, Data: data}} }

// Mask clears the bits of a register that are not in mask.
func Mask(register uint32, mask ...byte) Expr {
	n := len(mask)
	return Expr{&expr.Bitwise{SourceRegister: register, DestRegister: register, Len: uint32(n), Mask: mask, Xor: make([]byte, n)}}
}

// Compare compares a register with data, by an NFT_CMP operator.
func Compare(op, from uint32, data ...byte) Expr {
	return Expr{&expr.Cmp{Op: expr.CmpOp(op), Register: from, Data: data}}
}

// Is matches if a register begins with data.
func Is(from uint32, data ...byte) Expr { return Compare(unix.NFT_CMP_EQ, from, data...) }

// IsNot is the negation of Is.
func IsNot(from uint32, data ...byte) Expr { return Compare(unix.NFT_CMP_NEQ, from, data...) }

// InSet matches if a set contains the key that begins at a register.
func InSet(set string, from uint32) Expr {
	return Expr{&expr.Lookup{SetName: set, SourceRegister: from}}
}

// NotInSet is the negation of InSet.
func NotInSet(set string, from uint32) Expr {
	return Expr{&expr.Lookup{SetName: set, SourceRegister: from, Invert: true}}
}

// MetaIs matches metadata.
func MetaIs(key uint32, data ...byte) Expr { return Seq(Meta(key, R0), Is(R0, data...)) }

// MetaIsNot is the negation of MetaIs.
func MetaIsNot(key uint32, data ...byte) Expr { return Seq(Meta(key, R0), IsNot(R0, data...)) }

// EtherType matches the type field of the Ethernet header. In a tagged frame that is the type of the VLAN tag.
func EtherType(kind uint16) Expr { return Seq(Link(12, 2, R0), Is(R0, U16(kind)...)) }

// Proto matches the transport protocol.
func Proto(proto byte) Expr { return MetaIs(unix.NFT_META_L4PROTO, proto) }

// DestPort matches the destination port, which is at byte 2 in both UDP (RFC 768) and TCP (RFC 9293).
func DestPort(port uint16) Expr { return Seq(Transport(2, 2, R0), Is(R0, U16(port)...)) }

// Subnet compares the address at an offset of the network header with a prefix. op is NFT_CMP_EQ or NFT_CMP_NEQ.
func Subnet(op, offset uint32, p netip.Prefix) Expr {
	mask := net.CIDRMask(p.Bits(), p.Addr().BitLen())
	return Seq(Network(offset, uint32(len(mask)), R0), Mask(R0, mask...), Compare(op, R0, p.Masked().Addr().AsSlice()...))
}

// From matches the source address.
func From(p netip.Prefix) Expr { return Subnet(unix.NFT_CMP_EQ, IPOf(p.Addr()).Source, p) }

// To matches the destination address.
func To(p netip.Prefix) Expr { return Subnet(unix.NFT_CMP_EQ, IPOf(p.Addr()).Dest, p) }

// NFT_META_IIFKIND and NFT_META_OIFKIND (include/uapi/linux/netfilter/nf_tables.h).
const metaIifKind, metaOifKind = 26, 27

// FromKind matches packets that came in by a kind of interface, such as "bridge".
func FromKind(kind string) Expr { return MetaIs(metaIifKind, IfName(kind)...) }

// ToKind matches packets that leave by a kind of interface.
func ToKind(kind string) Expr { return MetaIs(metaOifKind, IfName(kind)...) }

// ToSocket matches incoming packets that a socket of this namespace would get.
func ToSocket() Expr {
	return Seq(Expr{&expr.Socket{Key: expr.SocketKeyTransparent, Register: R0}}, Compare(unix.NFT_CMP_LTE, R0, 1))
}

// FromSocket matches packets that a program has sent by a socket of this namespace.
func FromSocket() Expr {
	return Seq(Meta(unix.NFT_META_SKUID, R0), Compare(unix.NFT_CMP_GTE, R0, 0, 0, 0, 0))
}

// FromOwnAddress matches packets whose source address belongs to this namespace.
func FromOwnAddress() Expr {
	return Seq(Expr{&expr.Fib{Register: R0, FlagSADDR: true, ResultADDRTYPE: true}}, Is(R0, Native32(unix.RTN_LOCAL)...))
}

// NoWayBack matches packets whose source address has no route through the interface that they came in by.
func NoWayBack() Expr {
	return Seq(Expr{&expr.Fib{Register: R0, FlagSADDR: true, FlagIIF: true, ResultOIF: true}}, Is(R0, Native32(0)...))
}

// OneIn matches one packet in n at random, and every packet if n is less than 2.
func OneIn(n int) Expr {
	if n < 2 {
		return nil
	}
	return Seq(Expr{&expr.Numgen{Register: R0, Modulus: uint32(n), Type: unix.NFT_NG_RANDOM}}, Is(R0, Native32(0)...))
}

// Operations of Change. SetAdd keeps the timeout of an existing element; SetUpdate restarts it.
const SetAdd, SetUpdate, SetDelete = 0, 1, 2

// Change lets a packet change the element of a set whose key begins at R0. A timeout of 0 selects the set's default.
func Change(op uint32, set string, timeout time.Duration) Expr {
	return Expr{&expr.Dynset{Operation: op, SetName: set, SrcRegKey: R0, Timeout: timeout}}
}

// CountBy counts a packet in the element of a dynamic set whose key begins at R0. It adds the element if necessary, and renews its timeout.
func CountBy(set string) Expr {
	return Expr{&expr.Dynset{Operation: SetUpdate, SetName: set, SrcRegKey: R0, Exprs: Count()}}
}

// OverLimitBy matches the packets beyond a rate per second. Each element of a dynamic set has its own budget; its key begins at R0.
func OverLimitBy(set string, rate uint64, burst uint32) Expr {
	return limitBy(set, rate, burst, true)
}

// WithinLimitBy is like OverLimitBy, but matches the other packets. It matches none of a new key if the set is full.
func WithinLimitBy(set string, rate uint64, burst uint32) Expr {
	return limitBy(set, rate, burst, false)
}

func limitBy(set string, rate uint64, burst uint32, over bool) Expr {
	limit := &expr.Limit{Type: expr.LimitTypePkts, Rate: rate, Unit: expr.LimitTimeSecond, Burst: burst, Over: over}
	return Expr{&expr.Dynset{Operation: SetUpdate, SetName: set, SrcRegKey: R0, Exprs: Expr{limit}}}
}

// SetPriority sets the packet's priority. It can serve as a mark until the packet is queued.
func SetPriority(to uint32) Expr {
	return append(Constant(R0, Native32(to)...), &expr.Meta{Key: expr.MetaKeyPRIORITY, SourceRegister: true, Register: R0})
}

// Count counts packets in the rule itself.
func Count() Expr { return Expr{&expr.Counter{}} }

// CountIn counts packets in a named counter.
func CountIn(counter string) Expr { return Expr{&expr.Objref{Type: objectCounter, Name: counter}} }

// DNAT changes the destination. Port 0 keeps the destination port.
func DNAT(to netip.AddrPort) Expr {
	nat := &expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(IPOf(to.Addr()).Family), RegAddrMin: R0}
	load := Constant(R0, to.Addr().AsSlice()...)
	if to.Port() != 0 {
		nat.RegProtoMin = Reg(4)
		load = Seq(load, Constant(Reg(4), U16(to.Port())...))
	}
	return append(load, nat)
}

// Masquerade changes the source to an address of the outgoing interface.
func Masquerade() Expr { return Expr{&expr.Masq{}} }

// MasqueradeRandomly is Masquerade with a random source port for each flow.
func MasqueradeRandomly() Expr { return Expr{&expr.Masq{FullyRandom: true}} }

// NoTrack exempts a packet from connection tracking.
func NoTrack() Expr { return Expr{&expr.Notrack{}} }

// Queue hands the packet to the program that reads a queue. Without one, the packet goes on.
func Queue(number uint16) Expr {
	return Expr{&expr.Queue{Num: number, Total: 1, Flag: expr.QueueFlagBypass}}
}

// QueueTarget is Queue by the target of iptables, for kernels that lack the module nft_queue. It is Unsaved, because a copy would need
// that module.
func QueueTarget(number uint16) Expr {
	var info xt.Unknown // struct xt_NFQ_info_v3, aligned
	for _, field := range []uint16{number, 1, uint16(expr.QueueFlagBypass), 0} {
		info = binary.NativeEndian.AppendUint16(info, field)
	}
	return append(Unsaved(), &expr.Target{Name: "NFQUEUE", Rev: 3, Info: &info})
}

// Accept ends the base chain. Other base chains may still drop the packet.
func Accept() Expr { return Expr{&expr.Verdict{Kind: expr.VerdictAccept}} }

// Drop discards the packet.
func Drop() Expr { return Expr{&expr.Verdict{Kind: expr.VerdictDrop}} }

// Return continues in the chain that jumped here.
func Return() Expr { return Expr{&expr.Verdict{Kind: expr.VerdictReturn}} }

// Goto continues in a chain and does not come back.
func Goto(chain string) Expr { return Expr{&expr.Verdict{Kind: expr.VerdictGoto, Chain: chain}} }

// Jump continues in a chain and comes back unless that chain decides.
func Jump(chain string) Expr { return Expr{&expr.Verdict{Kind: expr.VerdictJump, Chain: chain}} }

// JumpBy jumps to the chain that a verdict map has for the key at R0, if there is one.
func JumpBy(set string) Expr {
	return Expr{&expr.Lookup{SetName: set, SourceRegister: R0, DestRegister: unix.NFT_REG_VERDICT, IsDestRegSet: true}}
}

// Equal reports whether rules that were read from the kernel are the wanted ones. It ignores the values of counters.
func Equal(got []*nftables.Rule, want []Expr) bool {
	return slices.EqualFunc(got, want, func(r *nftables.Rule, w Expr) bool { return slices.EqualFunc(r.Exprs, w, sameExpr) })
}

func sameExpr(got, want expr.Any) bool {
	if _, counts := want.(*expr.Counter); counts {
		_, ok := got.(*expr.Counter)
		return ok
	}
	a, errA := expr.Marshal(unix.NFPROTO_IPV4, got)
	b, errB := expr.Marshal(unix.NFPROTO_IPV4, want)
	return errors.Join(errA, errB) == nil && bytes.Equal(a, b)
}

// IP describes a version of IP.
type IP struct {
	Suffix       string // "4" or "6"; ends the names of its sets and chains
	Family       Family
	Source, Dest uint32 // offsets of the addresses in the header (RFC 791, RFC 8200)
	Size         uint32 // of an address, in bytes
	Type         uint32 // of an address in a set
}

// The versions of IP.
var (
	IPv4 = IP{"4", FamilyIPv4, 12, 16, 4, TypeIPv4}
	IPv6 = IP{"6", FamilyIPv6, 8, 24, 16, TypeIPv6}
	IPs  = []IP{IPv4, IPv6}
)

// IPOf returns the version of an address.
func IPOf(a netip.Addr) IP {
	if a.Is4() {
		return IPv4
	}
	return IPv6
}

// Match matches packets of this version in a table of the family inet.
func (ip IP) Match() Expr { return MetaIs(unix.NFT_META_NFPROTO, byte(ip.Family)) }

// UDPPeer matches UDP packets of this version to a port, and loads their source or destination address into R0.
func (ip IP) UDPPeer(port uint16, source bool) Expr {
	offset := ip.Dest
	if source {
		offset = ip.Source
	}
	return Seq(ip.Match(), Proto(unix.IPPROTO_UDP), DestPort(port), Network(offset, ip.Size, R0))
}

// AddAddrSets adds the sets name4 and name6, with the addresses of each version.
func (b *Batch) AddAddrSets(name string, addrs []netip.Addr) {
	for _, ip := range IPs {
		var list []Element
		for _, a := range addrs {
			if IPOf(a) == ip {
				list = append(list, Element{Key: a.AsSlice()})
			}
		}
		b.AddSet(Set{Name: name + ip.Suffix, KeyType: ip.Type, KeyLen: ip.Size})
		b.AddElements(name+ip.Suffix, list...)
	}
}
