package gateway

import (
	"net/netip"
	"time"

	"weave.example/weave/peer/wire"
	"weave.example/weave/stack"
)

// Link is one of the gateway's Ethernets.
type Link uint16

// Every gateway has the links Network and Service. The zero Link is invalid.
const (
	Network Link = iota + 1
	Service
)

// LinkTo returns the link to a segment. That of segment 0 is Network.
func LinkTo(segment uint16) Link {
	if segment == 0 {
		return Network
	}
	return Service + Link(segment)
}

// Segment is the inverse of LinkTo.
func (l Link) Segment() uint16 { return uint16(max(l, Service) - Service) }

// Drop is the reason why a packet was dropped.
type Drop uint8

// The reasons for a drop.
const (
	DropMalformed   Drop = iota
	DropSpoofed          // a source address is not the client's own, or not of the network that it came from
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
	NetworkMTU int           // the size in bytes of the largest IP packet on the links to containers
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
	seat, mac, ok := r.route(s, dst)
	switch {
	case !ok:
		r.Sink.Drop(DropDestination)
		return
	case !s.has(src) && !s.routes(src):
		r.Sink.Drop(DropSpoofed)
		return
	}
	own, mtu, as := s.MAC(), MTU, src
	if seat != nil {
		if own, mtu = seat.MAC(), r.NetworkMTU; !seat.home() {
			as = ofFamily(seat.Addrs, src)
		}
	}
	if as != src && !(as.IsValid() && s.has(src)) { // a site has no addresses in separate networks
		r.Sink.Drop(DropDestination)
		return
	}
	copy(frame, mac[:])
	copy(frame[6:], own[:])
	if hops := &frame[stack.HeaderLen+7]; dst.Is6() && *hops == 255 {
		*hops-- // stations ignore neighbour discovery with a lower hop limit, so a client cannot redirect their traffic
	}
	stack.ClampMSS(frame, min(mtu, MTU))
	fits := stack.PacketLen(frame, wire.SegmentLen(packet)) <= mtu
	if !fits {
		if reply, ok := stack.TooBig(frame, mtu); ok {
			r.Sink.Drop(DropTooBig)
			r.Sink.ToClient(s, reply[stack.HeaderLen:])
			return
		}
	}
	if as != src {
		translate(frame[stack.HeaderLen:], source, as, wire.IsSuper(packet))
	}
	if fits {
		r.send(seat, dst, packet)
	} else {
		r.fragment(frame, mtu, func(piece []byte) { r.send(seat, dst, withHeader(piece)) })
	}
}

// route returns the seat from which a station's packet leaves, or nil for the Service link. mac is zero if the destination must be
// resolved. ok is false if the station may not reach the destination.
func (r *Relay) route(s *Station, dst netip.Addr) (from *Seat, mac stack.MAC, ok bool) {
	if !dst.IsGlobalUnicast() || dst.Is4In6() {
		return nil, mac, false
	}
	if dst == s.Resolver {
		return nil, ServiceMAC, true
	}
	if other := r.Table.seatAt(dst); other != nil {
		from = r.Table.beside(s, other.Addrs[0].Addr())
		return from, other.MAC(), from != nil && from.Link == other.Link && other.station != s
	}
	if r.Table.Owner(dst) != nil { // a station that is not in the default network
		return nil, mac, false
	}
	if from = r.Table.beside(s, dst); from != nil {
		return from, mac, true
	}
	return nil, ServiceMAC, s.Exit
}

// send passes a packet to the link of a seat, or to the Service link for nil. If the frame has no destination yet, it resolves dst first.
func (r *Relay) send(from *Seat, dst netip.Addr, packet []byte) {
	if from == nil {
		r.Sink.ToLink(Service, packet)
		return
	}
	frame := stack.Frame(packet[wire.VnetLen:])
	if frame.Dst() != (stack.MAC{}) {
		r.Sink.ToLink(from.Link, packet)
		return
	}
	found := r.Neighbours.resolve(r.Now, from.station, onLink{from.Link, dst}, packet)
	if found.ask {
		question := stack.Resolution{MAC: from.MAC(), Sender: ofFamily(from.Addrs, dst), Target: dst}
		r.Sink.ToLink(from.Link, question.Append(withHeader(nil), stack.MAC{}))
	}
	if found.mac != (stack.MAC{}) {
		copy(frame, found.mac[:])
		r.Sink.ToLink(from.Link, packet)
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
	src, dst, ok := addresses(frame)
	if !ok {
		return
	}
	s, seat := r.present(link, dst)
	if s == nil || seat != nil && frame.Dst() != seat.MAC() {
		return
	}
	var as netip.Addr // the destination after translation; invalid if it stays
	if seat != nil {
		back := r.Table.beside(s, src) // the client's reply must not lead into another network
		if !seat.home() {
			as = ofFamily(s.Addrs, dst)
		}
		if back != nil && back.Link != link || !seat.home() && (back == nil || !as.IsValid()) {
			r.Sink.Drop(DropSpoofed)
			return
		}
	}
	if wire.Split(packet, MTU, func(frame []byte) { r.deliver(s, link, as, frame) }) != wire.FaultNone {
		r.Sink.Drop(DropMalformed)
	}
}

// present returns the station that is present, and has an address on a link or leads to it. seat is nil on the Service link.
func (r *Relay) present(link Link, a netip.Addr) (s *Station, seat *Seat) {
	if link == Service {
		s = r.Table.Owner(a)
	} else if seat = r.Table.seatAt(a); seat != nil && seat.Link == link {
		s = seat.station
	}
	if s == nil || !s.Present.Load() {
		return nil, nil
	}
	return s, seat
}

// deliver sends the packet in an ordinary frame to a client. If as is valid, it becomes the destination.
func (r *Relay) deliver(s *Station, from Link, as netip.Addr, frame stack.Frame) {
	ip, ok := wire.CutIP(frame[stack.HeaderLen:])
	if !ok {
		r.Sink.Drop(DropMalformed)
		return
	}
	if len(ip) > MTU {
		if reply, ok := stack.TooBig(frame, MTU); ok {
			r.Sink.Drop(DropTooBig)
			r.Sink.ToLink(from, withHeader(reply))
			return
		}
	}
	if as.IsValid() {
		translate(ip, destination, as, false)
	}
	if len(ip) <= MTU {
		stack.ClampMSS(frame, MTU)
		r.Sink.ToClient(s, ip)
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
	s, seat := r.present(link, m.Target)
	ours := s != nil && (seat == nil || ofFamily(seat.Addrs, m.Target) == m.Target)
	if link != Service && m.Sender.IsGlobalUnicast() {
		for _, packet := range r.Neighbours.learn(r.Now, onLink{link, m.Sender}, m.MAC, ours) {
			copy(packet[wire.VnetLen:], m.MAC[:])
			r.Sink.ToLink(link, packet)
		}
	}
	if ours && !m.Answer && m.Sender != m.Target && m.Sender != netip.IPv6Unspecified() {
		mac := s.MAC()
		if seat != nil {
			mac = seat.MAC()
		}
		r.Sink.ToLink(link, stack.Resolution{Answer: true, MAC: mac, Sender: m.Target, Target: m.Sender}.Append(withHeader(nil), m.MAC))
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
