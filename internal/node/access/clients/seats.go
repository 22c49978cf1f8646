package clients

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/peer/clients"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/stack/gateway"
)

// retakeAfter is the delay before a client's missing seat is requested again.
const retakeAfter = 5 * time.Second

// taken is the result of a request for a seat.
type taken struct {
	by      *guest
	network string // its name
	seat    clients.Seat
	done    func() // see Wiring.Take; nil after a failure
	err     error
}

// seatsOf returns the seats of a client for the data plane.
func seatsOf(all []Membership) (seats []gateway.Seat) {
	for _, m := range all {
		if len(m.Addrs) > 0 {
			seats = append(seats, gateway.Seat{Link: gateway.LinkTo(m.Segment), Addrs: m.Addrs})
		}
	}
	return seats
}

func sameSeat(a, b gateway.Seat) bool { return a.Link == b.Link && slices.Equal(a.Addrs, b.Addrs) }

// inherit returns the seats that a client keeps when it arrives. It loses one whose address a container has, which a host of an earlier
// release may have handed out meanwhile.
func (g *Gateway) inherit(seats []clients.Seat) []clients.Seat {
	return slices.DeleteFunc(slices.Clone(seats), func(s clients.Seat) bool {
		return slices.ContainsFunc(g.links.names.Holders(s.Addrs[0].Addr()), isForeign)
	})
}

// seat removes the seats that a present guest no longer needs, and requests a missing one.
func (g *Gateway) seat(ctx context.Context, c *guest, now time.Time) {
	var seats []clients.Seat
	for _, m := range g.seen.of[c.ID] {
		if i := slices.IndexFunc(c.own.Seats, m.fits); i >= 0 {
			seats = append(seats, c.own.Seats[i])
		} else if m.Network != nil && !m.own(c.record) && !c.taking && !now.Before(c.retake[m.Name]) {
			c.taking = true
			g.takers.Go(func() { g.take(ctx, c, m) })
		}
	}
	c.own.Seats = seats
}

// take allocates a seat and passes it to the loop. It runs in its own goroutine, because it may have to ask another host.
func (g *Gateway) take(ctx context.Context, c *guest, m Membership) {
	t := taken{by: c, network: m.Name, seat: clients.Seat{Network: m.Network.ID}, err: errors.New("this host allocates no addresses")}
	if take := g.links.Take; take != nil {
		waiting, cancel := context.WithTimeout(ctx, addressTimeout)
		defer cancel()
		t.seat.Addrs, t.done, t.err = take(waiting, m.Network, len(m.Subnets) > 1)
	}
	select {
	case g.taken <- t:
	case <-ctx.Done():
	}
}

// place gives a guest the seat that it has waited for.
func (g *Gateway) place(ctx context.Context, t taken, now time.Time) {
	c := t.by
	if c.taking = false; t.err == nil {
		defer t.done()
		delete(c.retake, t.network)
		if c.using != nil { // or else it would not be reported, and be freed
			c.own.Seats = append(slices.Clip(c.own.Seats), t.seat)
		}
	} else {
		c.retake[t.network] = now.Add(retakeAfter)
	}
	if g.guests[c.ID] == c {
		g.noteSeat(c, t.network, t.err)
	}
	g.visit(ctx, now)
}

// noteSeat records why a guest has no seat in a network, or nil.
func (g *Gateway) noteSeat(c *guest, network string, err error) {
	failure.Note(g.Log, err, "cannot give a client an address in a network; it does not reach that until one is free", "client", c.Name, "network", network)
}

// forgetSeats ends the failures of a guest's seats, except in the networks where it still waits for one.
func (g *Gateway) forgetSeats(c *guest) {
	for network := range c.retake {
		lacks := func(m Membership) bool {
			return m.Name == network && m.Network != nil && !m.own(c.record) && !slices.ContainsFunc(c.own.Seats, m.fits)
		}
		if g.guests[c.ID] != c || c.using == nil || !slices.ContainsFunc(g.seen.of[c.ID], lacks) {
			delete(c.retake, network)
			g.noteSeat(c, network, nil)
		}
	}
}

// Occupants returns the separate networks of the clients that may connect to this host. It is safe for concurrent use.
func (g *Gateway) Occupants() []networks.Occupant {
	if list := g.occupants.Load(); list != nil {
		return *list
	}
	return nil
}

// occupy updates Occupants. It does not wait for a handshake, because a client's first packet follows that at once. It closes the link of
// a former occupant, because another network may have the segment now.
func (g *Gateway) occupy() {
	now := map[networks.Occupant]bool{}
	for id := range g.guests {
		for _, m := range g.seen.of[id] {
			if m.Segment != 0 {
				now[networks.Occupant{Segment: m.Segment, Network: m.Network.ID}] = true
			}
		}
	}
	was := g.Occupants()
	changed := len(was) != len(now)
	for _, o := range was {
		if now[o] {
			continue
		}
		changed = true
		if id := gateway.LinkTo(o.Segment); g.links.open[id] != nil {
			g.links.close(id)
		}
	}
	if changed {
		g.occupants.Store(new(slices.Collect(maps.Keys(now))))
		g.links.Occupied()
	}
}

// wire opens the links to the networks of the guests that have had a handshake, and closes the others.
func (g *Gateway) wire(now time.Time) {
	wanted, resolvers := map[gateway.Link]bool{}, map[netip.Addr]bool{}
	for _, c := range g.guests {
		if c.shaken.IsZero() {
			continue
		}
		wanted[gateway.Service], resolvers[c.Station.Resolver] = true, true
		for _, m := range g.seen.of[c.ID] {
			if len(m.Subnets) > 0 {
				wanted[gateway.LinkTo(m.Segment)] = true
			}
		}
	}
	for _, id := range [...]gateway.Link{gateway.Network, gateway.Service} { // these stay while any client may come
		if g.links.open[id] != nil && len(g.guests) > 0 {
			wanted[id] = true
		}
	}
	g.links.keep(wanted, now)
	g.links.resolveAt(resolvers, now)
}

// announcements is how often a seat is announced, a second apart. Other hosts may not listen to a network's new member at once.
const announcements = 3

// announce announces the seats of a guest that is present, if that is due.
func (g *Gateway) announce(c *guest, now time.Time) {
	if c.announced >= announcements || c.announced > 0 && now.Sub(c.announcedAt) < time.Second {
		return
	}
	c.announced, c.announcedAt = c.announced+1, now
	for _, s := range g.seats[c.ID] {
		g.links.announce(&s)
	}
}
