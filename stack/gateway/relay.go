package gateway

import (
	"net/netip"
	"time"

	"weave.example/weave/peer/wire"
	"weave.example/weave/stack"
)

// Link is one of the gateway's Ethernets.
type Link uint8

// The links. The zero value is none.
const (
	Network Link = iota + 1
	Service
	Links // the size of an array that they index
)

// Drop is the reason why a packet was dropped.
type Drop uint8

// The reasons for a drop.
const (
	DropMalformed   Drop = iota
	DropSpoofed          // a client used a source address that is not its own
	DropDestination      // the destination is not one that the client may reach
	DropNeighbour        // the destination's MAC is unknown, and the packet cannot wait
	DropTooBig
	Drops // the number of reasons
)

// Sink receives the output of a Relay. It must not retain the bytes.
type Sink interface {
	// ToLink sends a frame with its virtio-net header.
	ToLink(l Link, packet []byte)
	// ToClient sends an IP packet of at most MTU bytes.
	ToClient(s *Station, ip []byte)
	Drop(why Drop)
}

// Relay converts between clients' packets and frames. The caller may change its exported fields between calls.
type Relay struct {
	Table      *Table
	Neighbours *Neighbours
	Sink       Sink
	NetworkMTU int           // the size in bytes of the largest IP packet on the Network link
	Now        time.Duration // see Neighbours

	merger  wire.Merger
	pending *Station // the sender of the merger's packet
}

// FromClient handles a decrypted plaintext. It may hold the packet back until Flush, to merge it with the next ones.
func (r *Relay) FromClient(s *Station, plain []byte) {
	ip, ok := wire.CutIP(plain)
	if !ok {
		r.Sink.Drop(DropMalformed)
		return
	}
	if r.pending == s && r.merger.Extend(ip) {
		return
	}
	r.Flush()
	r.merger.Start(ip)
	r.pending = s
}

// Flush sends the packet that FromClient has held back.
func (r *Relay) Flush() {
	s := r.pending
	if s == nil {
		return
	}
	r.pending = nil
	packet := r.merger.Take()
	frame := stack.Frame(packet[wire.VnetLen:])
	src, dst, _ := addresses(frame)
	link, mac := r.route(s, dst)
	switch {
	case link == 0:
		r.Sink.Drop(DropDestination)
		return
	case !s.has(src) && !s.routes(src):
		r.Sink.Drop(DropSpoofed)
		return
	}
	own := s.MAC()
	copy(frame, mac[:])
	copy(frame[6:], own[:])
	if hops := &frame[stack.HeaderLen+7]; dst.Is6() && *hops == 255 {
		*hops-- // stations ignore neighbour discovery with a lower hop limit, so a client cannot redirect their traffic
	}
	mtu := MTU
	if link == Network {
		mtu = r.NetworkMTU
	}
	stack.ClampMSS(frame, min(mtu, MTU))
	if stack.PacketLen(frame, wire.SegmentLen(packet)) <= mtu {
		r.send(s, link, dst, packet)
	} else if reply, ok := stack.TooBig(frame, mtu); ok {
		r.Sink.Drop(DropTooBig)
		r.Sink.ToClient(s, reply[stack.HeaderLen:])
	} else {
		r.fragment(frame, mtu, func(piece []byte) { r.send(s, link, dst, withHeader(piece)) })
	}
}

// route returns the link for a station's packet, or 0 if it may not reach the destination. mac is zero if the destination must be resolved.
func (r *Relay) route(s *Station, dst netip.Addr) (link Link, mac stack.MAC) {
	if !dst.IsGlobalUnicast() || dst.Is4In6() {
		return 0, mac
	}
	if dst == s.Resolver {
		return Service, ServiceMAC
	}
	if other := r.Table.Owner(dst); other != nil {
		if _, near := s.beside(other.Addrs[0].Addr()); !near || other == s {
			return 0, mac
		}
		return Network, other.MAC()
	}
	if _, near := s.beside(dst); near {
		return Network, mac
	}
	if s.Exit {
		return Service, ServiceMAC
	}
	return 0, mac
}

// send passes a station's packet to a link. If the frame has no destination yet, it resolves dst first.
func (r *Relay) send(s *Station, link Link, dst netip.Addr, packet []byte) {
	frame := stack.Frame(packet[wire.VnetLen:])
	if frame.Dst() != (stack.MAC{}) {
		r.Sink.ToLink(link, packet)
		return
	}
	found := r.Neighbours.resolve(r.Now, s, dst, packet)
	if found.ask {
		own, _ := s.beside(dst)
		r.Sink.ToLink(link, stack.Resolution{MAC: s.MAC(), Sender: own, Target: dst}.Append(withHeader(nil), stack.MAC{}))
	}
	if found.mac != (stack.MAC{}) {
		copy(frame, found.mac[:])
		r.Sink.ToLink(link, packet)
	} else if !found.queued {
		r.Sink.Drop(DropNeighbour)
	}
}

// FromLink handles a frame with its virtio-net header, and may overwrite it. Like any station, it ignores frames for others.
func (r *Relay) FromLink(link Link, packet []byte) {
	frame := stack.Frame(packet[min(wire.VnetLen, len(packet)):])
	if m, ok := stack.ParseResolution(frame); ok {
		r.resolution(link, m)
		return
	}
	_, dst, ok := addresses(frame)
	if !ok {
		return
	}
	s := r.Table.Owner(dst)
	if s == nil || !s.Present.Load() || link == Network && frame.Dst() != s.MAC() {
		return
	}
	if wire.Split(packet, MTU, func(frame []byte) { r.deliver(s, link, frame) }) != wire.FaultNone {
		r.Sink.Drop(DropMalformed)
	}
}

// deliver sends the packet in an ordinary frame to a client.
func (r *Relay) deliver(s *Station, from Link, frame stack.Frame) {
	ip, ok := wire.CutIP(frame[stack.HeaderLen:])
	if !ok {
		r.Sink.Drop(DropMalformed)
		return
	}
	if len(ip) <= MTU {
		stack.ClampMSS(frame, MTU)
		r.Sink.ToClient(s, ip)
	} else if reply, ok := stack.TooBig(frame, MTU); ok {
		r.Sink.Drop(DropTooBig)
		r.Sink.ToLink(from, withHeader(reply))
	} else {
		r.fragment(frame, MTU, func(piece []byte) { r.Sink.ToClient(s, piece[stack.HeaderLen:]) })
	}
}

// fragment sends the fragments of a packet, or drops it if it cannot be fragmented.
func (r *Relay) fragment(frame stack.Frame, mtu int, send func(piece []byte)) {
	pieces := stack.Fragment(frame, mtu)
	if len(pieces) == 0 {
		r.Sink.Drop(DropTooBig)
	}
	for _, piece := range pieces {
		send(piece)
	}
}

// resolution learns from an ARP or neighbour discovery message, and answers it for a station that is present. The stack on the Service
// link has no routes, so it also asks for the addresses of sites.
func (r *Relay) resolution(link Link, m stack.Resolution) {
	if r.Table.Local(m.MAC) { // the bridge echoes our own broadcasts
		return
	}
	s := r.Table.Owner(m.Target)
	ours := s != nil && s.Present.Load() && (link == Service || s.has(m.Target))
	if link == Network && m.Sender.IsGlobalUnicast() {
		for _, packet := range r.Neighbours.learn(r.Now, m.Sender, m.MAC, ours) {
			copy(packet[wire.VnetLen:], m.MAC[:])
			r.Sink.ToLink(link, packet)
		}
	}
	if ours && !m.Answer && m.Sender != m.Target && m.Sender != netip.IPv6Unspecified() {
		r.Sink.ToLink(link, stack.Resolution{Answer: true, MAC: s.MAC(), Sender: m.Target, Target: m.Sender}.Append(withHeader(nil), m.MAC))
	}
}

// addresses returns the source and destination of the IP packet in an untagged frame.
func addresses(f stack.Frame) (src, dst netip.Addr, ok bool) {
	if f.PayloadOffset() != stack.HeaderLen {
		return src, dst, false
	}
	switch ip := f.Payload(); {
	case f.EtherType() == stack.EtherTypeIPv4 && len(ip) >= 20 && ip[0]>>4 == 4:
		return netip.AddrFrom4([4]byte(ip[12:])), netip.AddrFrom4([4]byte(ip[16:])), true
	case f.EtherType() == stack.EtherTypeIPv6 && len(ip) >= 40 && ip[0]>>4 == 6:
		return netip.AddrFrom16([16]byte(ip[8:])), netip.AddrFrom16([16]byte(ip[24:])), true
	}
	return src, dst, false
}

// withHeader returns a copy of a frame behind an empty virtio-net header.
func withHeader(frame []byte) []byte { return append(make([]byte, wire.VnetLen), frame...) }
