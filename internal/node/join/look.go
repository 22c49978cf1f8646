package join

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"weave.example/weave/dns/single"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/cluster/calls"
	"weave.example/weave/internal/node/join/compare"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/ipam"
	"weave.example/weave/peer"
	"weave.example/weave/peer/clients"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/stack/policy"
)

const (
	pollInterval = 10 * time.Millisecond
	askInterval  = 250 * time.Millisecond // between requests to allocators
	// greetingTime is how long a member may take to use a channel. After that it counts as running without that part.
	greetingTime = 1500 * time.Millisecond
	// lookTime limits Look. It exceeds the time for which the networks of a host that has just stopped are in no log.
	lookTime = 15 * time.Second
)

// Operations of other parts that all hosts serve.
var (
	describeHost = api.Op[struct{ Once bool }, api.Host]{Method: "survey"}
	listAbsent   = api.Op[api.None, []peer.Contact]{Method: "hosts.absent"}
)

// Depth says how much Look waits for.
type Depth int

// The depths.
const (
	RangeOnly   Depth = iota // the range and the ring
	Whole                    // all, but perhaps not the clients of a host that has just stopped
	WithClients              // those too
)

// A Sight is the state of a network, as a newcomer sees it.
type Sight struct {
	compare.Network
	members []peer.Name
	ring    ipam.Visit
	policy  policy.Document
	hadPeer bool // some member has met another host than this one

	// These hold what the cores would save.
	networks, clients map[string][]byte
	claims            map[peer.Name][]byte
}

// Includes reports whether a host that has met some others has been in this network. A host of the same trial may have joined before it,
// so it must know one that has founded the ring.
func (s *Sight) Includes(self peer.Name, met map[peer.Name]peer.PublicKey) bool {
	ring := s.ring.Ring()
	known := func(n peer.Name) bool {
		_, is := met[n]
		return is
	}
	if len(ring.Genesis.Seeds) == 0 {
		return slices.ContainsFunc(s.members, known)
	}
	return s.hasShare(self) && len(met) > 0 || slices.ContainsFunc(ring.Genesis.Seeds, known)
}

// hasShare reports whether the ring has an entry of a host.
func (s *Sight) hasShare(host peer.Name) bool {
	return slices.ContainsFunc(s.ring.Ring().Entries, func(e ipam.Entry) bool { return e.Owner.Name == host })
}

// isBlank reports whether the network has nothing that a newcomer could change.
func (s *Sight) isBlank() bool {
	used := slices.ContainsFunc(s.Hosts, func(h api.Host) bool { return len(h.Containers)+len(h.Addresses)+len(h.Names) > 0 })
	return !used && s.policy.Version == 0 && s.ring.Ring().Empty() && len(s.networks)+len(s.clients)+len(s.claims) == 0
}

// A reader is a blank core that collects the logs of one channel.
type reader struct {
	reach   func(now time.Time, members map[peer.Name]uint64) []peer.SendMessage
	receive func(now time.Time, m peer.ReceivedMessage) []peer.SendMessage
	listed  func(peer.Name) bool
}

// A member is a host that Look asks.
type member struct {
	*peer.PeerView
	since    time.Time
	channels map[peer.Channel]bool // on which it has sent
	answer   chan answer           // nil until it is called
	answered bool
}

// An answer is what a member says in calls.
type answer struct {
	host     api.Host
	networks []api.NetworkStatus
	absent   []peer.Contact
	err      error
}

type look struct {
	Sight
	link     cluster.Link
	depth    Depth
	began    time.Time
	asked    time.Time // when the allocators were last asked
	calls    *calls.Calls
	callers  sync.WaitGroup
	readers  map[peer.Channel]reader
	met      map[peer.Name]*member
	expected []api.NetworkStatus
}

// Look reads the state of the network at the other end of a link.
func Look(ctx context.Context, link cluster.Link, self peer.Identity, depth Depth) (*Sight, error) {
	l := &look{link: link, depth: depth, began: time.Now(), met: map[peer.Name]*member{}}
	l.calls = calls.New(self, calls.Mesh{View: link.View, Send: link.Send})
	l.openReaders(link.View().Self)
	defer l.callers.Wait()
	ctx, cancel := context.WithTimeout(ctx, lookTime)
	defer cancel()
	l.callers.Go(func() { _ = l.calls.Run(ctx) }) // never fails
	var missing string
	if !wait.Until(ctx, pollInterval, func() bool {
		l.step(ctx, time.Now())
		missing = l.missing(time.Now())
		return missing == ""
	}) {
		return nil, errors.New(missing + "; 'weave status' on a host of the network may say why")
	}
	return &l.Sight, nil
}

// openReaders creates the blank cores. Their incarnation is not that of the mesh, so they answer no question about this host.
func (l *look) openReaders(self peer.PeerView) {
	incarnation := self.Incarnation + 1
	l.Network = compare.Network{Addresses: &l.ring, Catalogue: &networks.View{}, Clients: &clients.View{}, Claims: &single.View{}}
	l.networks = map[string][]byte{}
	l.clients = map[string][]byte{}
	l.claims = map[peer.Name][]byte{}
	if l.depth == RangeOnly {
		return
	}
	l.readers = map[peer.Channel]reader{
		peer.ChannelPolicy:   l.readPolicy(policy.New(policy.Config{Name: self.Name, Incarnation: incarnation, Rand: cluster.NewRand()})),
		peer.ChannelNetworks: l.readNetworks(networks.New(networks.Config{Name: self.Name, Incarnation: incarnation, Rand: cluster.NewRand()})),
		peer.ChannelClients:  l.readClients(clients.New(clients.Config{Name: self.Name, Incarnation: incarnation, Rand: cluster.NewRand()})),
		// Under another name, the core keeps what the network knows of this host's claims.
		peer.ChannelSingles: l.readClaims(single.New(single.Config{Incarnation: incarnation, Rand: cluster.NewRand()})),
	}
}

// step handles what has arrived, and asks for the rest.
func (l *look) step(ctx context.Context, now time.Time) {
	arrived := l.link.Receive()
	for _, m := range arrived {
		l.meet(m.From, now).channels[m.Channel] = true
	}
	l.members = nil
	ready := map[peer.Name]uint64{}
	for _, p := range l.link.Members() {
		m := l.meet(p.Name, now)
		m.PeerView = p
		l.members = append(l.members, p.Name)
		if len(m.channels) > 0 || now.Sub(m.since) > greetingTime/2 { // it drops what arrives before it has this host's record
			ready[p.Name] = p.Incarnation
			l.call(ctx, m)
		}
	}
	for channel, r := range l.readers {
		l.send(ctx, channel, r.reach(now, ready))
	}
	for _, m := range arrived {
		switch r, read := l.readers[m.Channel]; {
		case read:
			l.send(ctx, m.Channel, r.receive(now, m))
		case m.Channel == peer.ChannelCalls:
			l.calls.Receive(m.From, m.Data)
		case m.Channel == peer.ChannelIPAM:
			l.ring.Receive(m.From, m.Data)
		}
	}
	if now.Sub(l.asked) >= askInterval && l.ring.Range().IsValid() && len(ready) > 0 {
		l.asked = now
		l.send(ctx, peer.ChannelIPAM, l.ring.Asks(now, slices.Collect(maps.Keys(ready))))
	}
	l.hadPeer = l.hadPeer || len(l.members) > 1 || len(l.link.View().Expelled) > 0
}

func (l *look) meet(n peer.Name, now time.Time) *member {
	if l.met[n] == nil {
		l.met[n] = &member{since: now, channels: map[peer.Channel]bool{}}
	}
	return l.met[n]
}

// send sends a core's questions. It drops its broadcasts, which announce state.
func (l *look) send(ctx context.Context, channel peer.Channel, list []peer.SendMessage) {
	for _, m := range list {
		m.Channel = channel
		if !m.To.IsZero() {
			_ = l.link.Send(ctx, m) // fails only when ctx ends
		}
	}
}

// call asks a member to describe itself, or takes its answer. It asks again after a failure.
func (l *look) call(ctx context.Context, m *member) {
	switch {
	case m.answered:
	case l.depth == RangeOnly:
		m.answered = true
	case m.answer == nil:
		reply := make(chan answer, 1)
		m.answer = reply
		p := m.PeerView
		l.callers.Go(func() { reply <- l.ask(ctx, p) })
	case len(m.answer) > 0:
		a := <-m.answer
		m.answer = nil
		m.answered = !calls.IsDown(a.err)
		if a.err == nil {
			l.Hosts = append(l.Hosts, a.host)
		}
		l.expected = append(l.expected, a.networks...)
		l.hadPeer = l.hadPeer || slices.ContainsFunc(a.absent, func(c peer.Contact) bool { return c.Name != l.link.View().Self.Name })
	}
}

// ask calls a member. A neighbour also lists what it has saved of absent hosts.
func (l *look) ask(ctx context.Context, p *peer.PeerView) (a answer) {
	a.host, a.err = calls.Ask(ctx, l.calls, p.Name, describeHost, struct{ Once bool }{true})
	a.host.Name = p.Name.String()
	a.host.NickName = p.Nickname
	if a.err != nil || !slices.ContainsFunc(l.link.View().Neighbours, func(n peer.Neighbour) bool { return n.Name == p.Name }) {
		return a
	}
	a.absent, _ = calls.Ask(ctx, l.calls, p.Name, listAbsent, api.None{})
	if text, err := calls.Ask(ctx, l.calls, p.Name, api.GetPart, api.PartRequest{Part: "networks", Form: api.FormJSON}); err == nil {
		_ = json.Unmarshal([]byte(text), &a.networks) // an unreadable list expects nothing
	}
	return a
}

// missing tells users what Look still waits for, or returns "".
func (l *look) missing(now time.Time) string {
	if len(l.members) == 0 {
		return "no host of the network answers"
	}
	if l.depth == RangeOnly && !l.ring.Ring().Empty() && slices.ContainsFunc(l.members, l.ring.Has) {
		return ""
	}
	for _, n := range l.members {
		switch m := l.met[n]; {
		case m.Outdated:
			return m.Refusal()
		case !l.hasTold(m, now):
			return peer.Label(n, m.Nickname) + " does not say what it uses"
		}
	}
	for _, n := range l.expected {
		// One that is still missing at the end has been removed meanwhile.
		if n.Name != networks.Default && l.Catalogue.Networks.Find(n.Name) == nil && now.Sub(l.began) < lookTime*2/3 {
			return "the network " + n.Name + " has not arrived"
		}
	}
	if l.depth == WithClients && now.Sub(l.began) < clients.AdoptionTime+askInterval {
		return "the clients have not arrived"
	}
	return ""
}

// hasTold reports whether a member has sent all its state, and whether its neighbours are known.
func (l *look) hasTold(m *member, now time.Time) bool {
	greeted := now.Sub(m.since) > greetingTime
	for channel, r := range l.readers {
		if !r.listed(m.Name) && (m.channels[channel] || !greeted || channel == peer.ChannelPolicy) {
			return false
		}
	}
	for c := range m.Connections.All() {
		if l.link.View().Peer(c.Peer) == nil && !greeted {
			return false
		}
	}
	return m.answered && (l.ring.Has(m.Name) || greeted && len(m.channels) > 0 && !l.ring.Heard(m.Name))
}
