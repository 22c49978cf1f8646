package datapath

import (
	"encoding/binary"
	"hash/maphash"
	"sync/atomic"

	"weave.example/weave/peer/wire"
	"weave.example/weave/stack"
)

// floodLimit is the longest plaintext of a flood. It fits the smallest MTU that peer.PathMTU reports. Floods never use relays.
const floodLimit = 576 - OverheadIPv6

// In a sparse network, a broadcast is flooded. The source sends it to each neighbour, and a peer that sees it for the first time forwards
// it to its other neighbours. So every peer delivers it once, even while the topology changes, at a cost of about nine copies per peer.
// Each hop seals it anew. Forwarding peers can read it, but they are recipients anyway. A frame that is too long, or meant for only some
// peers, is sent to each peer separately.

// floodSlots is the number of floods that a floodTable remembers.
const floodSlots = 4096

// floodTable detects duplicate floods. It hashes the whole content, so a forged sequence number cannot suppress another peer's next flood.
// An entry typically survives thousands of other floods. It is lock-free and safe for concurrent use.
type floodTable struct {
	seed  maphash.Seed
	slots [floodSlots]atomic.Uint64
}

func NewFloodTable() *floodTable { return &floodTable{seed: maphash.MakeSeed()} }

// Take records a flood and reports whether it is new.
func (t *floodTable) Take(head *wire.Flood, records []byte) bool {
	var h maphash.Hash
	h.SetSeed(t.seed)
	_, _ = h.Write(head.Source[:])
	_, _ = h.Write(binary.BigEndian.AppendUint32(make([]byte, 0, 4), head.Seq))
	_, _ = h.Write(records)
	sum := h.Sum64()
	return t.slots[sum%floodSlots].Swap(sum) != sum
}

// flood sends a packet to all peers. It reports false if the packet is too long to flood.
func (u *Transmitter) flood(t *Table, packet []byte) bool {
	if wire.IsSuper(packet) || wire.FloodLen+wire.RecordLen(packet) > floodLimit {
		return false
	}
	plain, ok := wire.AppendFrame(wire.AppendNetwork(u.plain[:wire.FloodLen], uint16(u.from.Segment)), packet, floodLimit)
	if !ok {
		return false
	}
	head := wire.Flood{Hops: floodHops, Source: u.dp.Self, Seq: u.dp.floodSeq.Add(1)}
	head.Put(plain)
	u.Out.Bulk = false
	for _, to := range t.Linked {
		to.Sent.add(len(packet) - wire.VnetLen)
		u.Out.OverLink(to, plain)
	}
	return true
}

// flooded handles a flood from a neighbour. It delivers a new flood locally and forwards it to the other neighbours.
func (d *receiver) flooded(by *Remote, plain []byte) {
	head, records, ok := wire.ParseFlood(plain)
	if !ok {
		d.dp.Counters.Add(DropShort, 1)
		return
	}
	source := d.table.Names[head.Source]
	if source == nil || !d.dp.floods.Take(&head, records) {
		d.dp.Counters.Add(dropFlood, 1)
		return
	}
	if head.Hops > 1 {
		head.Hops = min(head.Hops, floodHops) - 1
		head.Put(plain)
		for _, to := range d.table.Linked {
			if to != by && to != source {
				to.Passed.add(len(records))
				d.out.OverLink(to, plain)
			}
		}
	}
	if _, fault := d.joiner.Add(uint32(source.Port), records); fault != wire.FaultNone {
		d.dp.Counters.fault(fault)
	}
}

// everybody reports whether a set of ports leaves no peer out.
func (t *Table) everybody(ports *stack.PortSet) bool { return len(ports.Remote()) == len(t.Names) }
