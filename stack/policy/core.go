package policy

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"weave.example/weave/peer"
	"weave.example/weave/peer/gossip"
)

// Config identifies the local peer. It must not change after New.
type Config struct {
	Name        peer.Name
	Incarnation uint64 // as announced by the mesh
	Rand        rand.Source
	Audited     func(text string) bool // reports whether a text is an audit that enforces nothing; nil if none is
}

// Core is one peer's copy of the policy and of all endpoints.
type Core struct {
	cfg Config
	doc Document
	log *gossip.Log[string, Endpoint] // endpoints by ID
	now time.Time

	clients []Endpoint
	taken   map[peer.Name]map[place]bool // see reassign
}

type (
	entry   = gossip.Entry[string, Endpoint]
	message = gossip.Message[string, Endpoint]
)

// New returns a Core without a policy or endpoints.
func New(cfg Config) *Core {
	return &Core{cfg: cfg, taken: map[peer.Name]map[place]bool{}, log: gossip.New[string](gossip.Config[Endpoint]{
		Name: cfg.Name, Incarnation: cfg.Incarnation, Rand: rand.New(cfg.Rand), HashFactor: hashFactor, Linger: linger,
		MaxEntries: MaxEndpoints, MaxBytes: 16 << 10 * MaxEndpoints, Equal: same,
		Size: func(e Endpoint) int {
			return e.bytes() + e.Profile.bytes() + 8*(2+len(e.Names)+2*len(e.Labels)+e.fields()+5*len(e.Addrs)+3*len(e.LinkLocal)+8*len(e.Allowed))
		},
	})}
}

// Step processes one input and returns its effects. now must not decrease between calls.
func (c *Core) Step(now time.Time, in Input) Effects {
	c.now = now
	var fx Effects
	var news gossip.Input[string, Endpoint]
	var reply *WireDocument // attached to the next message for the sender
	switch in := in.(type) {
	case Tick:
	case Set:
		if len(in.Text) > MaxText {
			panic(fmt.Sprintf("policy: a text of %d bytes", len(in.Text)))
		}
		c.doc = c.Next(now, in)
		fx.Save, fx.Send = new(c.doc), []peer.SendMessage{c.doc.broadcast()}
	case Recall:
		c.recall(in)
	case Yield:
		news.Gone = c.yield(in.Document, &fx)
	case Own:
		news.Own = c.difference(in.Endpoints)
	case Changed:
		news.Own = entries(in.Endpoints)
	case Reachable:
		news.Reachable = in.Peers
	case Carried:
		news.Kept = in.Peers.All()
	case Gone:
		news.Gone = in.Peers
	case Clients:
		c.clients = in.Endpoints
	case Message:
		news.From = in.From
		news.Message, reply = c.receive(in.From, in.Data, &fx)
	default:
		panic(fmt.Sprintf("policy: unknown input %T", in))
	}
	did := c.log.Step(now, news)
	for _, ch := range did.Changes {
		if ch.Removed {
			ch.Value = Endpoint{ID: ch.Key}
		}
		fx.Changes = append(fx.Changes, Change{ch.Origin, c.without(ch.Origin, ch.Value)})
	}
	fx.Changes = append(fx.Changes, c.reassign()...)
	for _, s := range did.Send {
		w := c.wire(s.Message)
		if s.To == news.From {
			w.Document, reply = reply, nil
		}
		fx.Send = append(fx.Send, peer.SendMessage{To: s.To, Data: gossip.MarshalProto(w)})
	}
	return fx
}

// Document returns this peer's current policy.
func (c *Core) Document() Document { return c.doc }

// Endpoints returns the known endpoints of a peer, sorted by ID.
func (c *Core) Endpoints(of peer.Name) []Endpoint {
	var out []Endpoint
	for _, e := range c.log.Entries(of) {
		if e = c.without(of, e); len(e.Addrs) > 0 {
			out = append(out, e)
		}
	}
	slices.SortFunc(out, func(a, b Endpoint) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// Held returns the version of a peer's endpoints that this peer has.
func (c *Core) Held(of peer.Name) gossip.Held { return c.log.Held(of) }

// Deadline returns when the next Tick is due, or the zero time if none is.
func (c *Core) Deadline() time.Time { return c.log.Deadline() }

// Check returns the first violated invariant.
func (c *Core) Check() error { return c.log.Check() }

func (c *Core) recall(in Recall) {
	if !c.plausible(in.Document.Version) { // saved before versions were limited; it would block all updates
		in.Document.Version = min(in.Document.Version, 1)
	}
	if in.Document.newer(&c.doc) {
		in.Document.Number = c.numberOf(in.Document)
		c.doc = in.Document
	}
	for n, list := range in.Origins {
		known := make(map[string]Endpoint, len(list))
		for _, e := range list {
			known[e.ID] = e
		}
		c.log.Recall(c.now, n, known)
	}
}

// entries converts endpoints to log entries. An endpoint without addresses becomes a removal.
func entries(list []Endpoint) []entry {
	out := make([]entry, 0, len(list))
	for _, e := range list {
		out = append(out, entry{Key: e.ID, Value: e.Trimmed(), Removed: len(e.Addrs) == 0})
	}
	return out
}

// difference returns the entries that replace this peer's endpoints with list.
func (c *Core) difference(list []Endpoint) []entry {
	there := make(map[string]bool, len(list))
	list = slices.DeleteFunc(slices.Clone(list), func(e Endpoint) bool {
		twice := there[e.ID]
		there[e.ID] = there[e.ID] || len(e.Addrs) > 0
		return twice
	})
	gone := slices.DeleteFunc(c.Endpoints(c.cfg.Name), func(e Endpoint) bool { return there[e.ID] })
	for i := range gone {
		gone[i].Addrs = nil
	}
	return entries(append(gone, list...))
}

// Limits on versions from other peers, so that one message cannot exhaust the version space.
const (
	plainVersions     = 1 << 40 // accepted whatever the clock says
	versionsPerSecond = 1 << 20 // further versions accepted per second since 1970
)

// plausible reports whether a policy can have reached a version by now. The limit grows with time, and the successor of the local version
// is always accepted, so a forged version cannot block later updates.
func (c *Core) plausible(version uint64) bool {
	highest := plainVersions + uint64(max(c.now.Unix(), 0))*versionsPerSecond
	return version > 0 && (version <= highest || version-1 == c.doc.Version)
}

// Listed reports whether a peer has sent all its endpoints, and its document with them.
func (c *Core) Listed(n peer.Name) bool { return c.log.Listed(n) }
