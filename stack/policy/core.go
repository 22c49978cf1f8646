package policy

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"weave.example/weave/peer"
	"weave.example/weave/peer/gossip"
)

// Config says whose core it is. It is not changed later.
type Config struct {
	Name        peer.Name
	Incarnation uint64 // as the mesh tells others
	Rand        rand.Source
}

// Core is one peer's part.
type Core struct {
	cfg  Config
	doc  Document
	log  *gossip.Log[string, Endpoint] // endpoints by their ids
	now  time.Time
	save *Document
	send []Send
}

type (
	entry   = gossip.Entry[string, Endpoint]
	message = gossip.Message[string, Endpoint]
)

// New makes a Core that knows nothing.
func New(cfg Config) *Core {
	return &Core{cfg: cfg, log: gossip.New[string](gossip.Config[Endpoint]{
		Name: cfg.Name, Incarnation: cfg.Incarnation, Rand: rand.New(cfg.Rand), HashFactor: hashFactor, Linger: linger,
		MaxEntries: MaxEndpoints, MaxBytes: 2 * MaxBytes * MaxEndpoints, Equal: same,
		Size: func(e Endpoint) int { return e.bytes() + 8*(2+len(e.Names)+2*len(e.Labels)+3*len(e.Addrs)) },
	})}
}

// Step takes one input and returns what to do about it. now must not go back between calls.
func (c *Core) Step(now time.Time, in Input) Effects {
	c.now = now
	var news gossip.Input[string, Endpoint]
	var reply *WireDocument // goes along with the next message to who sent one
	switch in := in.(type) {
	case Tick:
	case Set:
		c.set(in)
	case Recall:
		c.recall(in)
	case Own:
		news.Own = c.difference(in.Endpoints)
	case Changed:
		news.Own = entries(in.Endpoints)
	case Reachable:
		news.Reachable = in.Peers
	case Message:
		news.From = in.From
		news.Message, reply = c.receive(in.Data)
	default:
		panic(fmt.Sprintf("policy: unknown input %T", in))
	}
	did := c.log.Step(now, news)
	fx := Effects{Save: c.save, Send: c.send}
	c.save, c.send = nil, nil
	for _, ch := range did.Changes {
		if ch.Removed {
			ch.Value = Endpoint{ID: ch.Key}
		}
		fx.Changes = append(fx.Changes, Change{ch.Origin, ch.Value})
	}
	for _, s := range did.Send {
		w := c.wire(s.Message)
		if s.To == news.From {
			w.Document, reply = reply, nil
		}
		fx.Send = append(fx.Send, Send{To: s.To, Data: gossip.MarshalProto(w)})
	}
	return fx
}

// Document is the policy as far as this peer knows.
func (c *Core) Document() Document { return c.doc }

// Next is the document that Set makes of a text, so that it can be saved before.
func (c *Core) Next(now time.Time, text string) Document {
	return Document{Version: c.doc.Version + 1, Author: c.cfg.Name, Text: text, Time: now}
}

// Endpoints lists what is known of another peer.
func (c *Core) Endpoints(of peer.Name) []Endpoint {
	var out []Endpoint
	for _, e := range c.log.Entries(of) {
		out = append(out, e)
	}
	slices.SortFunc(out, func(a, b Endpoint) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// Deadline is when the core wants a Tick at the latest; zero if never.
func (c *Core) Deadline() time.Time { return c.log.Deadline() }

// Check tells the first broken invariant.
func (c *Core) Check() error { return c.log.Check() }

// set makes a new version, which everybody is sent.
func (c *Core) set(in Set) {
	if len(in.Text) > MaxText {
		panic(fmt.Sprintf("policy: a text of %d bytes", len(in.Text)))
	}
	c.adopt(c.Next(c.now, in.Text))
	c.send = append(c.send, Send{Data: gossip.MarshalProto(&WireMessage{Document: c.doc.wire()})})
}

func (c *Core) adopt(d Document) {
	c.doc, c.save = d, &d
}

func (c *Core) recall(in Recall) {
	if !c.plausible(in.Document.Version) { // of before there was a bound: no other could be set after it
		in.Document.Version = min(in.Document.Version, 1)
	}
	if in.Document.newer(&c.doc) {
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

// entries are endpoints as they are now; those without addresses have gone.
func entries(list []Endpoint) []entry {
	out := make([]entry, 0, len(list))
	for _, e := range list {
		out = append(out, entry{Key: e.ID, Value: trimmed(e), Removed: len(e.Addrs) == 0})
	}
	return out
}

// difference is what makes this peer's endpoints those of a list.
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

// trimmed cuts what is too much for a message.
func trimmed(e Endpoint) Endpoint {
	e.Names = e.Names[:min(len(e.Names), MaxNames)]
	e.Addrs = e.Addrs[:min(len(e.Addrs), MaxAddrs)]
	e.Links = e.Links[:min(len(e.Links), MaxAddrs)]
	room := MaxBytes - len(e.ID)
	var names []string
	for _, n := range e.Names {
		if room -= len(n); room >= 0 {
			names = append(names, strings.ToValidUTF8(n, "?"))
		}
	}
	kept := map[string]string{}
	for _, k := range slices.Sorted(maps.Keys(e.Labels)) {
		if size := len(k) + len(e.Labels[k]); size <= room && len(kept) < MaxLabels {
			kept[strings.ToValidUTF8(k, "?")] = strings.ToValidUTF8(e.Labels[k], "?")
			room -= size
		}
	}
	e.Names, e.Labels = names, kept
	return e
}

func same(a, b Endpoint) bool {
	return a.ID == b.ID && slices.Equal(a.Names, b.Names) && maps.Equal(a.Labels, b.Labels) && slices.Equal(a.Addrs, b.Addrs) &&
		slices.Equal(a.Links, b.Links)
}

// bytes is the length of all texts.
func (e *Endpoint) bytes() int {
	size := len(e.ID)
	for _, n := range e.Names {
		size += len(n)
	}
	for k, v := range e.Labels {
		size += len(k) + len(v)
	}
	return size
}
