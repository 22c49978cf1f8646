package policy

import (
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/peer"
	"weave.example/weave/peer/gossip"
)

// hashFactor is the prime of FNV-1.
const hashFactor = 0x100000001b3

func (d *Document) wire() *WireDocument {
	w := &WireDocument{Version: d.Version, Author: d.Author[:], Text: d.Text, Time: d.Time.Unix(), Number: d.Number}
	for _, k := range d.Knew {
		w.Knew = append(w.Knew, &WireKnown{Author: k.Author[:], Version: k.Version})
	}
	return w
}

// broadcast returns the message that takes the document to all peers.
func (d *Document) broadcast() peer.SendMessage {
	return peer.SendMessage{Data: gossip.MarshalProto(&WireMessage{Document: d.wire()})}
}

// sum returns the document's contribution to a digest's sum.
func (d *Document) sum() uint64 {
	return gossip.Mix(d.Version ^ gossip.Hash(hashFactor, d.Author[:]) ^ gossip.Hash(hashFactor, []byte(d.Text)))
}

// receive decodes a message and merges its document. It returns the part for the log, and the local document if the sender needs it.
func (c *Core) receive(from peer.Name, data []byte, fx *Effects) (m *message, due *WireDocument) {
	var w WireMessage
	err := proto.Unmarshal(data, &w)
	if err == nil {
		m, err = w.message()
	}
	if err == nil && w.Document != nil {
		err = c.merge(from, w.Document, fx)
	}
	if err != nil {
		c.log.Counters().Bad++
		return nil, nil
	}
	if m.Digest != nil {
		m.Digest.Sum ^= c.doc.sum()
	}
	if max(w.GetAsk().GetDocument(), w.GetDigest().GetDocument()) > 0 && c.clears(&c.doc) {
		return m, nil // a clear goes out only after merge has seen the policy that it replaces
	}
	theirs := Document{Version: w.GetAsk().GetDocument(), Text: c.doc.Text} // texts differ only if one peer set a version twice
	theirs.Author, _ = gossip.ReadName(w.GetAsk().GetAuthor())
	if c.doc.Version > 0 && (m.Digest != nil || m.Ask != nil && c.doc.newer(&theirs)) {
		due = c.doc.wire()
	}
	return m, due
}

// merge validates a received document and adopts it if it is newer. It answers with the clear that has replaced it, if any.
func (c *Core) merge(from peer.Name, w *WireDocument, fx *Effects) error {
	author, err := gossip.ReadName(w.Author)
	if err != nil || !c.plausible(w.Version) || len(w.Text) > MaxText || len(w.Knew) > maxKnown {
		return fmt.Errorf("%w: document %d", gossip.ErrMessage, w.Version)
	}
	d := Document{Version: w.Version, Author: author, Text: w.Text, Time: time.Unix(w.Time, 0), Number: w.Number}
	for _, k := range w.Knew {
		if len(k.Author) != len(author) || k.Version > d.Version {
			return fmt.Errorf("%w: what document %d knew", gossip.ErrMessage, w.Version)
		}
		d.Knew = append(d.Knew, Known{peer.Name(k.Author), k.Version})
	}
	c.resolve(d, fx)
	if c.doc.newer(&d) && c.clears(&c.doc) {
		answer := c.doc.broadcast()
		answer.To = from
		fx.Send = append(fx.Send, answer)
	}
	return nil
}

// wire encodes a message of the log.
func (c *Core) wire(m message) *WireMessage {
	w := &WireMessage{}
	if d := m.Delta; d != nil {
		w.Delta = &WireDelta{Incarnation: d.Incarnation, Since: d.Since, Version: d.Version, Head: d.Head, Floor: d.Floor, Whole: d.Since == 0}
		for _, e := range d.Entries {
			w.Delta.Endpoints = append(w.Delta.Endpoints, wireEndpoint(e))
		}
	}
	if a := m.Ask; a != nil {
		w.Ask = &WireAsk{Incarnation: a.Incarnation, Since: a.Since, Listing: a.Listing, Document: c.advertised(), Author: c.doc.Author[:]}
	}
	if d := m.Digest; d != nil {
		w.Digest = &WireDigest{Sum: d.Sum ^ c.doc.sum(), Document: c.advertised(), Answer: d.Answer}
		for _, h := range d.Held {
			w.Digest.Held = append(w.Digest.Held, &WireHeld{Origin: h.Origin[:], Incarnation: h.Incarnation, Version: h.Version})
		}
	}
	return w
}

// message decodes the part for the log.
func (w *WireMessage) message() (*message, error) {
	m := &message{}
	if d := w.Delta; d != nil {
		m.Delta = &gossip.Delta[string, Endpoint]{Incarnation: d.Incarnation, Since: d.Since, Version: d.Version, Head: d.Head, Floor: d.Floor}
		for _, we := range d.Endpoints {
			e, err := we.entry()
			if err != nil {
				return nil, err
			}
			m.Delta.Entries = append(m.Delta.Entries, e)
		}
	}
	if a := w.Ask; a != nil {
		m.Ask = &gossip.Ask{Incarnation: a.Incarnation, Since: a.Since, Listing: a.Listing}
	}
	if d := w.Digest; d != nil {
		m.Digest = &gossip.Digest{Sum: d.Sum, Answer: d.Answer}
		for _, h := range d.Held {
			n, err := gossip.ReadName(h.Origin)
			if err != nil {
				return nil, err
			}
			m.Digest.Held = append(m.Digest.Held, gossip.Held{Origin: n, Incarnation: h.Incarnation, Version: h.Version})
		}
	}
	return m, nil
}

func wireEndpoint(e entry) *WireEndpoint {
	if e.Removed {
		return &WireEndpoint{Id: e.Key, Dead: true}
	}
	w := &WireEndpoint{Id: e.Key, Names: e.Value.Names, Labels: e.Value.Labels, Profile: e.Value.Profile.wire(), Guarded: e.Value.Guarded}
	for _, c := range e.Value.Containers {
		w.Containers = append(w.Containers, &WireContainer{Names: c.Names, Labels: c.Labels, Pod: c.Pod, Profile: c.Profile.wire()})
	}
	for _, p := range e.Value.Allowed {
		w.Allowed = append(w.Allowed, p.String())
	}
	for _, a := range e.Value.Addrs {
		w.Addresses = append(w.Addresses, a.AsSlice())
	}
	for _, a := range e.Value.LinkLocal {
		w.LinkLocal = append(w.LinkLocal, a.AsSlice())
	}
	for _, l := range e.Value.Links {
		link := &WireLink{Segment: uint32(l.Segment), Bits: uint32(l.Bits)}
		if l.MAC != [6]byte{} {
			link.Mac = l.MAC[:]
		}
		w.Links = append(w.Links, link)
	}
	return w
}

// entry decodes and validates an endpoint from another peer.
func (w *WireEndpoint) entry() (entry, error) {
	e := Endpoint{ID: w.Id, Names: append(w.Names, w.MoreNames...), Labels: map[string]string{}, Profile: w.Profile.profile(), Guarded: w.Guarded}
	maps.Copy(e.Labels, w.MoreLabels)
	maps.Copy(e.Labels, w.Labels)
	for _, c := range w.Containers {
		e.Containers = append(e.Containers, Container{Names: c.Names, Labels: c.Labels, Pod: c.Pod, Profile: c.Profile.profile()})
	}
	bad := e.ID == "" || !e.Fits() || len(w.Addresses) > MaxAddrs
	bad = bad || !e.Profile.fits() || slices.ContainsFunc(e.Containers, func(c Container) bool { return !c.Profile.fits() })
	for _, b := range w.Addresses {
		a, ok := netip.AddrFromSlice(b)
		e.Addrs = append(e.Addrs, a.Unmap())
		bad = bad || !ok
	}
	for _, b := range w.LinkLocal {
		a, _ := netip.AddrFromSlice(b)
		e.LinkLocal = append(e.LinkLocal, a)
		bad = bad || !a.IsLinkLocalUnicast() || len(w.LinkLocal) > MaxAddrs
	}
	bad = bad || len(w.Links) > 0 && len(w.Links) != len(e.Addrs)
	for _, l := range w.Links {
		link := Link{Segment: uint16(l.Segment), Bits: uint8(l.Bits)}
		copy(link.MAC[:], l.Mac)
		e.Links = append(e.Links, link)
		bad = bad || l.Segment > math.MaxUint16 || l.Bits > 128 || len(l.Mac) != 0 && len(l.Mac) != len(link.MAC)
	}
	bad = bad || !e.readAllowed(w)
	if bad || w.Dead != (len(e.Addrs) == 0) {
		return entry{}, fmt.Errorf("%w: endpoint %.64q", gossip.ErrMessage, e.ID)
	}
	return entry{Key: e.ID, Value: e, Removed: w.Dead}, nil
}
