package ipam

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/peer"
)

// A Visit learns the range, the ring and the used addresses of a network, for a peer that is about to join it. To the other peers it looks
// like an allocator that has no ring and uses nothing. The zero value is ready for use.
type Visit struct {
	whole netip.Prefix
	ring  *Ring
	nicks map[peer.Name]string
	peers map[peer.Name]*visited
	known bool // ring is complete
}

// visited is what a Visit has heard from one peer.
type visited struct {
	whole    netip.Prefix
	hasRing  bool
	reported bool
	used     []span
}

// Receive processes a message of a peer's allocator. The range of the first peer that has a ring counts as the network's.
func (v *Visit) Receive(from peer.Name, data []byte) {
	m, whole, err := parseMessage(data)
	use := m.GetUse()
	if err != nil || CheckSubnet(whole, whole) != nil || len(use.GetFirst()) != len(use.GetLast()) {
		return
	}
	if v.peers == nil {
		v.peers = map[peer.Name]*visited{}
		v.whole = whole
	}
	if v.peers[from] == nil {
		v.peers[from] = &visited{}
	}
	p := v.peers[from]
	p.whole = whole
	p.hasRing = m.GetGenesis() != 0
	p.reported = p.reported || use != nil
	for i, first := range use.GetFirst() {
		p.used = append(p.used, span{first, use.GetLast()[i]})
	}
	if _, loans, err := m.GetLoans().parse(whole); err == nil && use != nil {
		for lent := range loans {
			p.used = append(p.used, span{lent.number, lent.number})
		}
	}
	if m.Delta == nil {
		return
	}
	d, nicks, err := m.Delta.delta(whole)
	if err != nil || d.Genesis.ID() == 0 {
		return
	}
	if v.ring == nil {
		v.ring = emptyRing(d.Genesis)
		v.nicks = nicks
		v.whole = whole
	}
	if _, err := v.ring.Merge(d); err == nil {
		v.known = v.known || m.GetWhole() || v.ring.sum == m.GetSum()
		maps.Copy(v.nicks, nicks)
	}
}

// Asks returns the requests for what the peers have not told yet. There are none until one of them has sent the range.
func (v *Visit) Asks(now time.Time, peers []peer.Name) (asks []peer.SendMessage) {
	ringAsked := v.known
	for _, n := range peers {
		if v.Has(n) || !v.whole.IsValid() {
			continue
		}
		whole := v.whole
		m := &WireMessage{Release: protocolLevel, Use: &WireUse{Wanted: true, At: uint64(now.UnixNano())}}
		if p := v.peers[n]; p != nil {
			whole = p.whole
			m.Digest = p.hasRing && !ringAsked
			ringAsked = ringAsked || p.hasRing
		}
		m.RangeStart = toUint(whole.Addr())
		m.RangeBits = uint32(whole.Bits())
		asks = append(asks, peer.SendMessage{To: n, Data: marshal(m)})
	}
	return asks
}

// Heard reports whether a peer is known to have an allocator.
func (v *Visit) Heard(n peer.Name) bool { return v.peers[n] != nil }

// Has reports whether a peer has told all that it knows.
func (v *Visit) Has(n peer.Name) bool {
	p := v.peers[n]
	return p != nil && p.reported && (v.known || !p.hasRing)
}

// Range returns the network's range. It is invalid if no allocator has answered.
func (v *Visit) Range() netip.Prefix { return v.whole }

// Ring returns the network's ring, or the zero Delta.
func (v *Visit) Ring() Delta {
	if v.ring == nil {
		return Delta{}
	}
	return v.ring.Snapshot()
}

// User returns a peer that has allocated an address.
func (v *Visit) User(a netip.Addr) (n peer.Name, used bool) {
	for _, n := range sortedNames(v.peers) {
		if a.Is4() && slices.ContainsFunc(v.peers[n].used, func(s span) bool { return s.has(toUint(a)) }) {
			return n, true
		}
	}
	return n, false
}

// SilentOwner returns the peer in whose space an address is, if that peer has not said what it uses.
func (v *Visit) SilentOwner(a netip.Addr) (n peer.Name, nickname string, silent bool) {
	if v.ring == nil || !v.whole.Contains(a) {
		return n, "", false
	}
	s, known := ownerAt(v.ring.Segments(), toUint(a))
	return s.Owner.Name, v.nicks[s.Owner.Name], known && !v.Has(s.Owner.Name)
}
