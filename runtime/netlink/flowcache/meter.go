package flowcache

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"weave.example/weave/stack/tally"
)

// The key of a service in a meter is the client's and the server's address with 16 bytes each, the server's port, the protocol and the
// length of an address. It lies below the other variables.
const (
	serviceSize = 40

	serviceServer, servicePort, serviceProto, serviceFamily = 16, 32, 34, 35 // offsets in a key

	serviceAt = flagsAt - serviceSize
)

// metered is the value of a service in a meter. Events are the client's datagrams or SYNs.
type metered struct{ Bytes, Events uint64 }

// A meter counts the frames that skip the bridge, by service. It knows only the services that it was given, and leaves all other frames to
// the bridge. Each frame is therefore counted once, here or there.
type meter struct {
	counts *ebpf.Map
	read   map[tally.Key]metered // the services in counts, with their values at the last reading
}

func (m *meter) close() {
	if m != nil {
		_ = m.counts.Close()
	}
}

// Meter starts or stops counting the frames that skip the bridge. It takes effect with the next Switch.
func (c *Cache) Meter(on bool) (err error) {
	if on == (c.meter != nil) {
		return nil
	}
	c.meter.close()
	c.outdate()
	if c.meter = nil; !on {
		return nil
	}
	m := &meter{read: map[tally.Key]metered{}}
	m.counts, err = ebpf.NewMap(&ebpf.MapSpec{Name: "weave_meter", Type: ebpf.Hash, KeySize: serviceSize, ValueSize: 16, MaxEntries: flowLimit})
	if err != nil {
		return fmt.Errorf("load the flow cache's meter: %w", err)
	}
	c.meter = m
	return nil
}

// Metered returns the traffic that has skipped the bridge since the last call. crossed is the traffic that has not; its services may skip
// the bridge from now on.
func (c *Cache) Metered(crossed []tally.Count) (list []tally.Count) {
	if c == nil || c.meter == nil {
		return nil
	}
	m := c.meter
	for k, was := range m.read {
		var now metered
		switch key := serviceKey(k); {
		case m.counts.Lookup(key, &now) == nil && now != was:
			m.read[k], list = now, append(list, tally.Count{Key: k, Events: now.Events - was.Events, Bytes: now.Bytes - was.Bytes})
		case len(m.read) > flowLimit/2 && m.counts.Delete(key) == nil:
			delete(m.read, k)
		}
	}
	for _, one := range crossed {
		_, known := m.read[one.Key]
		cached := one.Kind == tally.Seen && (one.Proto == unix.IPPROTO_TCP || one.Proto == unix.IPPROTO_UDP)
		if cached && !known && m.counts.Put(serviceKey(one.Key), metered{}) == nil {
			m.read[one.Key] = metered{}
		}
	}
	return list
}

func serviceKey(k tally.Key) []byte {
	key := make([]byte, serviceSize)
	copy(key, k.From.AsSlice())
	copy(key[serviceServer:], k.To.AsSlice())
	binary.BigEndian.PutUint16(key[servicePort:], k.Port)
	key[serviceProto], key[serviceFamily] = k.Proto, byte(k.From.BitLen()/8)
	return key
}

// count adds a frame to its service, whose headers readKey has read. It jumps to "pass" if counts lacks the service.
func count(counts *ebpf.Map) asm.Instructions {
	out := asm.Instructions{asm.Mov.Imm(asm.R1, 0)}
	for at := int16(serviceAt); at < serviceAt+serviceSize; at += 8 {
		out = append(out, asm.StoreMem(asm.RFP, at, asm.R1, asm.DWord))
	}
	find := func(ip ipHeader, label string) asm.Instructions {
		all := slices.Concat(
			findService(counts, ip, 0), asm.Instructions{asm.JNE.Imm(asm.R0, 0, "request"), asm.JEq.Imm(flags, tcpSYN, "pass")},
			findService(counts, ip, 1), asm.Instructions{asm.JNE.Imm(asm.R0, 0, "bytes"), asm.Ja.Label("pass")})
		all[0] = all[0].WithSymbol(label)
		return all
	}
	return slices.Concat(out, asm.Instructions{
		asm.LoadMem(asm.R1, skb, skbProtocol, asm.Word),
		asm.JNE.Imm(asm.R1, ip4.rawType(), "count6"),
	}, find(ip4, "count4"), find(ip6, "count6"), asm.Instructions{
		asm.LoadMem(asm.R1, asm.RFP, serviceAt+serviceProto, asm.Byte).WithSymbol("request"),
		asm.JEq.Imm(asm.R1, unix.IPPROTO_UDP, "event"),
		asm.JNE.Imm(flags, tcpSYN, "bytes"),
		asm.Mov.Imm(asm.R1, 1).WithSymbol("event"),
		asm.AddAtomic.Mem(asm.R0, asm.R1, asm.DWord, 8),
		asm.LoadMem(asm.R1, skb, skbLen, asm.Word).WithSymbol("bytes"),
		asm.Sub.Imm(asm.R1, ethernetLen),
		asm.AddAtomic.Mem(asm.R0, asm.R1, asm.DWord, 0),
	})
}

// findService looks up the service of a frame whose client is its source (0) or its destination (1).
func findService(counts *ebpf.Map, ip ipHeader, client int16) (out asm.Instructions) {
	move := func(to, from int16, size asm.Size) {
		out = append(out, asm.LoadMem(asm.R1, asm.RFP, ipAt+from, size), asm.StoreMem(asm.RFP, serviceAt+to, asm.R1, size))
	}
	server, length := 1-client, ip.addresses[1]-ip.addresses[0]
	for i := int16(0); i < length; i += 4 {
		move(i, ip.addresses[client]+i, asm.Word)
		move(serviceServer+i, ip.addresses[server]+i, asm.Word)
	}
	move(servicePort, int16(ip.size)+2*server, asm.Half)
	move(serviceProto, ip.protocol, asm.Byte)
	return slices.Concat(out, address(asm.R2, serviceAt), asm.Instructions{
		asm.StoreImm(asm.RFP, serviceAt+serviceFamily, int64(length), asm.Byte), asm.LoadMapPtr(asm.R1, counts.FD()), asm.FnMapLookupElem.Call(),
	})
}
