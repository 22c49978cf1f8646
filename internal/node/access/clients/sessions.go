package clients

import (
	"context"
	"slices"
	"time"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/peer"
	"weave.example/weave/peer/clients"
	"weave.example/weave/peer/session"
)

const (
	// loadThreshold is the length of the handshake queue above which cookies are required.
	loadThreshold = 64
	// lateMessages is how long after a client has moved away its messages do not start a handshake. They may have been under way.
	lateMessages = 2 * time.Second
	// reportGap is the minimum between two reports of one session, so that a client cannot keep all hosts busy.
	reportGap = time.Second
	// countEvery is the interval between reports of the counters, and between checks of the links.
	countEvery = 10 * time.Second
	// idleBytes is more than keepalives carry between two handshakes. Less traffic is not worth a report.
	idleBytes = 512
)

// guest is a client that may connect to this host. It is replaced when the client moves away.
type guest struct {
	*datapath.Client
	ID, Name string
	Key      session.PublicKey
	Era      uint64
	identity *identity

	record *clients.Client // the latest in the catalogue
	known  clients.Visit   // likewise
	// stake is the claim that this host makes once the client uses the latest handshake. It is zero if no handshake has begun.
	stake       clients.Claim
	shaken      time.Time        // when that handshake was
	using       *session.Keypair // Client.Using as last seen
	ignoreUntil time.Time        // see lateMessages

	own        hosting // zero until the client is present
	reported   clients.Visit
	reportedAt time.Time

	taking      bool                 // a request for a seat is in progress
	retake      map[string]time.Time // when a failed request may be repeated, by the network's name
	announced   int                  // how often its present seats were announced
	announcedAt time.Time
}

// hosting is a client's visit to this host.
type hosting struct {
	clients.Visit // its counters are those of earlier visits
	client        *datapath.Client
}

// current returns the visit with the client's endpoint and counters as they are now. It is safe for concurrent use.
func (h hosting) current() clients.Visit {
	h.Endpoint = h.client.Path.Load().Candidate.Addr
	h.Received += h.client.Received.Bytes.Load()
	h.Sent += h.client.Sent.Bytes.Load()
	return h.Visit
}

// movedAway reports whether another host's claim supersedes this host's handshakes with the client.
func (c *guest) movedAway(claim clients.Claim, self peer.Name) bool {
	return c.stake != clients.Claim{} && claim.Host != self && claim.Compare(c.stake) > 0
}

// handshake passes a handshake message to the identity that it is for.
func (g *Gateway) handshake(d datapath.Datagram) {
	for _, id := range g.identities {
		if len(g.identities) == 1 || id.addressed(d.Bytes) {
			in := session.Datagram{From: d.From, Bytes: d.Bytes, UnderLoad: len(g.dp.ClientHandshakes) > loadThreshold}
			g.step(id, time.Now(), in, datapath.NewClientPath(d.From, d.To))
			return
		}
	}
}

// step passes an input to an identity's machine and performs the effects. back is the path to the sender if the input is a datagram.
func (g *Gateway) step(id *identity, now time.Time, in session.Input, back *datapath.Path) {
	fx := id.Step(now, in)
	for _, i := range fx.Install {
		g.install(id.guests[i.Peer], i, back, now)
	}
	for _, r := range fx.Retire {
		delete(g.keys, r.Index)
		g.stale = true
	}
	for _, s := range fx.Send {
		if s.To.IsValid() {
			g.out.RawOver(back, s.Bytes)
		} else {
			g.out.RawOver(id.guests[s.Peer].Path.Load(), s.Bytes)
		}
	}
	for _, key := range fx.Keepalive {
		g.out.ToClient(id.guests[key].Client, nil)
	}
	for _, key := range fx.Failed {
		c := id.guests[key]
		c.Station.Present.Store(false)
		c.Using.Store(nil)
		c.using = nil
	}
	for _, d := range fx.Dropped {
		g.dp.Counters.Handshakes[d.Reason].Add(1)
	}
}

// install gives the data plane a new keypair. The response to this host's initiation is fresh, so it makes the client present as data does.
func (g *Gateway) install(c *guest, i session.Install, back *datapath.Path, now time.Time) {
	g.keys[i.Keypair.LocalIndex()], g.stale = datapath.ClientKey{Pair: i.Keypair, From: c.Client}, true
	c.stake, c.shaken = clients.Claim{Era: c.Era, Stamp: i.Newest, Turn: max(c.known.Turn, c.stake.Turn) + 1, Host: g.self}, now
	if i.Keypair.Initiator() {
		g.dp.Arrived(c.Client, back)
	}
}

// tick runs the timers. It is due every second while a machine has any.
func (g *Gateway) tick(ctx context.Context, now time.Time) {
	for _, id := range g.identities {
		g.step(id, now, session.Tick{}, nil)
	}
	if now.Sub(g.checked) >= countEvery {
		g.checked, g.stale = now, true // the MTU may have changed
		g.links.check()
	}
	g.stale = g.stale || len(g.links.failed) > 0
	g.visit(ctx, now)
}

// visit acts on what the workers have seen of the guests, and reports their sessions to the catalogue.
func (g *Gateway) visit(ctx context.Context, now time.Time) {
	live, due := map[string]hosting{}, map[string]clients.Visit{}
	count := now.Sub(g.counted) >= countEvery
	if count {
		g.counted = now
	}
	for _, c := range g.guests {
		if c.Wanted.Swap(false) && now.After(c.ignoreUntil) {
			if c.stake == (clients.Claim{}) {
				c.stake = c.known.Claim // any later claim ends the attempt
			}
			g.step(c.identity, now, session.Want{Key: c.Key}, nil)
		}
		g.follow(c)
		g.forgetSeats(c)
		if c.using == nil {
			continue
		}
		g.seat(ctx, c, now)
		g.announce(c, now)
		v, was := c.own.current(), &c.reported
		v.Moves = c.own.After(v.Endpoint, now)
		c.own.Endpoint, c.own.Moves = v.Endpoint, v.Moves
		if reportDue(&v, was, now.Sub(c.reportedAt), count) {
			v.Update = was.Update + 1
			due[c.ID], c.reported, c.reportedAt = v, v, now
		}
		live[c.ID] = c.own
	}
	if g.live.Store(&live); len(due) > 0 {
		_ = g.loop.Send(ctx, clients.Report{Visits: due}) // fails only when ctx ends
	}
}

// reportDue reports whether a visit differs enough from its last report, was, which has the given age. count says that the counters are due.
func reportDue(v, was *clients.Visit, age time.Duration, count bool) bool {
	reseated := !slices.EqualFunc(v.Seats, was.Seats, clients.Seat.Equal)
	changed := v.Claim != was.Claim || v.Endpoint != was.Endpoint || v.Moves != was.Moves
	return reseated || changed && age >= reportGap || count && v.Received+v.Sent > was.Received+was.Sent+idleBytes
}

// follow updates a guest's own visit, and notes a client that has just become present.
func (g *Gateway) follow(c *guest) {
	pair := c.Using.Load()
	if pair == nil || pair == c.using {
		return
	}
	if c.using == nil {
		g.flush() // the links must be open for the announcement
		c.announced = 0
		g.Log.Info("a client has connected", "name", c.Name, "endpoint", c.Path.Load().Candidate.Addr)
	}
	if c.own.client == nil {
		was := &c.known
		c.own = hosting{clients.Visit{Endpoint: was.Endpoint, Moves: was.Moves, Received: was.Received, Sent: was.Sent, Seats: g.inherit(was.Seats)}, c.Client}
	}
	c.using, c.own.Claim, c.own.Handshake = pair, c.stake, c.shaken
}
