package clients

import (
	"context"
	"crypto/rand"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
	"weave.example/weave/peer/clients"
	"weave.example/weave/peer/session"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/stack/gateway"
)

// Gateway serves the clients that connect to this host. One goroutine runs it.
type Gateway struct {
	*Catalogue
	dp    *datapath.Dataplane
	out   *datapath.Output // nil until there is a client
	self  peer.Name
	rekey chan struct{} // the passwords may have changed
	links links

	occupants atomic.Pointer[[]networks.Occupant]

	identities map[clients.Identity]*identity
	stations   map[string]*gateway.Station // of all admitted clients, by ID
	guests     map[string]*guest           // the admitted clients whose identity this host has, by ID
	seats      map[string][]gateway.Seat   // of the stations, by ID
	seen       *roster                     // what they were made from
	takers     sync.WaitGroup              // requests for seats
	taken      chan taken                  // their results
	keys       map[uint32]datapath.ClientKey
	neighbours gateway.Neighbours
	stale      bool      // the data plane's view must be published again
	checked    time.Time // when the links were last checked
	counted    time.Time // when the counters were last reported
}

// identity is a WireGuard peer that this host plays.
type identity struct {
	*session.Machine
	addressed func(msg []byte) bool
	guests    map[session.PublicKey]*guest
}

// NewGateway returns the Gateway for the clients of a catalogue. The mesh must not be running yet.
func NewGateway(c *Catalogue, served *names.Server, w Wiring) *Gateway {
	g := &Gateway{
		Catalogue: c, dp: w.Data, self: c.Mesh.View.Load().Self.Name, rekey: make(chan struct{}, 1), taken: make(chan taken),
		identities: map[clients.Identity]*identity{}, stations: map[string]*gateway.Station{}, guests: map[string]*guest{}, keys: map[uint32]datapath.ClientKey{},
	}
	g.links = links{Wiring: w, names: served, neighbours: &g.neighbours, log: c.Log, open: map[gateway.Link]*link{}, failed: map[gateway.Link]time.Time{}}
	var secrets []peer.Secret
	c.Mesh.WatchView(func(*peer.View) { // a view follows each change of the passwords
		if now := c.Secrets(); !slices.Equal(secrets, now) {
			secrets = now
			queue.Wake(g.rekey)
		}
	})
	return g
}

// Run serves clients until ctx ends.
func (g *Gateway) Run(ctx context.Context) error {
	defer func() {
		g.takers.Wait()
		g.reconcile(ctx, &roster{clients: &clients.View{}}, time.Now())
	}()
	g.reconcile(ctx, g.roster(), time.Now())
	changed := g.Watch()
	var tick <-chan time.Time // nil while no client has a session or a handshake in progress
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
			g.reconcile(ctx, g.roster(), time.Now())
		case <-g.rekey:
			g.reconcile(ctx, g.roster(), time.Now())
		case t := <-g.taken:
			g.place(ctx, t, time.Now())
		case d := <-g.dp.ClientHandshakes:
			g.handshake(d)
		case <-g.dp.ClientEvents:
			g.visit(ctx, time.Now())
		case now := <-tick:
			tick = nil
			g.tick(ctx, now)
		}
		g.flush()
		for _, id := range g.identities {
			if tick == nil && !id.Deadline().IsZero() {
				tick = time.After(time.Second)
			}
		}
	}
}

// reconcile makes the stations and guests match the catalogue.
func (g *Gateway) reconcile(ctx context.Context, r *roster, now time.Time) {
	all, gone := r.clients.Clients, maps.Clone(g.stations)
	for i := range all {
		if all[i].Admitted() {
			delete(gone, all[i].ID)
		}
	}
	for id := range gone { // first, because a new client may have the key of a removed one
		g.dismiss(id, now)
	}
	for i := range all {
		if all[i].Admitted() {
			g.update(&all[i], now)
		}
	}
	for which, id := range g.identities {
		if len(id.guests) == 0 {
			id.Close()
			delete(g.identities, which)
		}
	}
	had, reseated := g.seats, false
	g.seen, g.seats, g.stale = r, make(map[string][]gateway.Seat, len(g.stations)), true
	for id := range g.stations {
		g.seats[id] = seatsOf(r.of[id])
		if c := g.guests[id]; c != nil && !slices.EqualFunc(had[id], g.seats[id], sameSeat) {
			c.announced, reseated = 0, true
		}
	}
	if reseated && had != nil { // at the start, the policy has read the same catalogue
		g.links.Enforce(ctx)
	}
	g.flush()
	g.visit(ctx, now)
}

// update brings one admitted client up to date.
func (g *Gateway) update(s *clients.Status, now time.Time) {
	_, serves := g.secretOf(s.Identity())
	guest := g.guests[s.ID]
	moved := guest != nil && guest.movedAway(s.Visit.Claim, g.self)
	if moved || guest != nil && (!serves || guest.Era != s.Era) {
		g.dismiss(s.ID, now)
		guest = nil
	}
	if g.stations[s.ID] == nil {
		g.stations[s.ID] = &gateway.Station{Addrs: s.Addrs, Routes: s.Routes, Resolver: s.Resolver, Exit: s.Exit}
	}
	if !serves {
		return
	}
	fresh := guest == nil
	if fresh {
		guest = g.admit(s)
	}
	if guest == nil {
		return
	}
	if guest.record = &s.Client; moved {
		guest.ignoreUntil = now.Add(lateMessages)
	}
	if newer := s.Visit.Era == s.Era && s.Visit.Stamp != guest.known.Stamp; fresh || newer {
		in := session.AddPeer{Key: s.Key}
		if newer {
			in.Newest = s.Visit.Stamp
		}
		g.step(guest.identity, now, in, nil)
	}
	if guest.known = s.Visit; fresh {
		guest.Keys = guest.identity.Keys(s.Key)
	}
	if guest.Keys == nil { // the Machine refuses the key
		g.dismiss(s.ID, now)
	}
}

// admit adds a guest without a session. It returns nil if this host does not have the client's identity.
func (g *Gateway) admit(s *clients.Status) *guest {
	id := g.identities[s.Identity()]
	if id == nil {
		private, ok := g.privateKey(s.Identity())
		machine, err := session.New(session.Config{Private: private, Rand: rand.Reader, Clock: g.dp.Clock, NoAES: true})
		if !ok || err != nil {
			return nil
		}
		id = &identity{machine, session.Addressee(machine.PublicKey()), map[session.PublicKey]*guest{}}
		g.identities[s.Identity()] = id
	}
	if g.out == nil {
		g.out = datapath.NewOutput(g.dp, g.dp.Sockets[0], datapath.ReplyArena, datapath.NumberSessions)
		if err := g.dp.ReportDestinations(); err != nil {
			g.Log.Warn("cannot read the destination address of packets; replies to clients may come from another address", "err", err)
		}
	}
	added := &guest{Client: &datapath.Client{Station: g.stations[s.ID]}, ID: s.ID, Name: s.Name, Key: s.Key, Era: s.Era, identity: id, retake: map[string]time.Time{}}
	g.guests[s.ID], id.guests[s.Key] = added, added
	return added
}

// dismiss removes a client's station, and its keys if it is a guest.
func (g *Gateway) dismiss(id string, now time.Time) {
	if guest := g.guests[id]; guest != nil {
		g.step(guest.identity, now, session.RemovePeer{Key: guest.Key}, nil)
		delete(guest.identity.guests, guest.Key)
		delete(g.guests, id)
		g.forgetSeats(guest)
	}
	delete(g.stations, id)
}

// flush brings the links and the data plane's view up to date if anything has changed, and then sends the queued messages.
func (g *Gateway) flush() {
	if g.stale {
		g.stale = false
		g.occupy()
		g.wire(time.Now())
		g.dp.Clients.Store(g.snapshot())
	}
	if g.out != nil {
		g.out.Flush()
	}
}

// snapshot returns the data plane's view, or nil if this host serves no client.
func (g *Gateway) snapshot() *datapath.Clients {
	if len(g.guests) == 0 {
		return nil
	}
	seats := make(map[*gateway.Station][]gateway.Seat, len(g.stations))
	for id, s := range g.stations {
		seats[s] = g.seats[id]
	}
	all := &datapath.Clients{
		Stations: gateway.NewTable(seats), Keys: maps.Clone(g.keys),
		Of: make(map[*gateway.Station]*datapath.Client, len(g.guests)), Strays: map[netip.AddrPort]*datapath.Client{},
		Neighbours: &g.neighbours, NetworkMTU: g.links.MTU(), Links: g.links.ends(),
	}
	for _, guest := range g.guests {
		if all.Of[guest.Station] = guest.Client; guest.known.Endpoint.IsValid() {
			all.Strays[guest.known.Endpoint] = guest.Client
		}
	}
	for _, id := range g.identities {
		all.Addressees = append(all.Addressees, id.addressed)
	}
	return all
}
