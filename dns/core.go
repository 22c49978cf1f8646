package dns

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/google/btree"

	"weave.example/weave/peer"
	"weave.example/weave/peer/gossip"
)

// Limits on the records of one origin.
const (
	MaxEntries = 1 << 17
	maxBytes   = 64 << 20 // total size of names and owner IDs
)

// As in Weave Net, removed entries stay listed for a while, unless there are too many.
const (
	tombstoneTime = 30 * time.Minute
	maxTombstones = 1 << 14
)

// Config configures a Core.
type Config struct {
	Name        peer.Name
	Incarnation uint64 // the incarnation that the mesh announces
	Domain      Domain
	Rand        rand.Source
	Restoring   bool // other peers learn no local records before Restored
}

// Core is one peer's replica of the catalogue.
type Core struct {
	cfg        Config
	log        *gossip.Log[key, *Record]
	index      *Index
	held       *btree.BTreeG[*Record] // local records, by owner ID
	tombstones []Owned                // removed entries still in the index, oldest first
	absences   map[peer.Name]*absence
	peers      map[peer.Name]uint64 // of the last Reachable
	carried    peer.Carried
	silent     []peer.Name
	dismissed  map[peer.Name]uint64 // reachable peers that will get no grace, with their incarnations
	shown      *View
}

// key identifies a record.
type key struct {
	name    string // canonical
	ownerID string
	addr    netip.Addr
}

func (r *Record) key() key { return key{Canonical(r.Name), r.OwnerID, r.Addr} }

func byOwnerID(a, b *Record) bool {
	if a.OwnerID != b.OwnerID {
		return a.OwnerID < b.OwnerID
	}
	return cmp.Or(strings.Compare(Canonical(a.Name), Canonical(b.Name)), a.Addr.Compare(b.Addr)) < 0
}

type entry = gossip.Entry[key, *Record]

// New returns a Core with an empty catalogue.
func New(cfg Config) *Core {
	r := rand.New(cfg.Rand)
	return &Core{
		cfg: cfg, index: newIndex(r.Uint64()), held: btree.NewG(treeDegree, byOwnerID),
		absences: map[peer.Name]*absence{}, dismissed: map[peer.Name]uint64{},
		log: gossip.New[key](gossip.Config[*Record]{
			Name: cfg.Name, Incarnation: cfg.Incarnation, Rand: r, HashFactor: 1 << 8, MaxEntries: MaxEntries, MaxBytes: maxBytes,
			Size: sizeOf, Equal: sameValue, Hold: cfg.Restoring, Hurry: true,
		}),
	}
}

// Index returns the index for lookups, which is safe for concurrent use.
func (c *Core) Index() *Index { return c.index }

// Complete reports whether the Index has the records of all reachable peers.
func (c *Core) Complete() bool { return c.log.Complete() }

// Step processes one input and returns its effects. now must not decrease between calls.
func (c *Core) Step(now time.Time, in Input) Effects {
	var news gossip.Input[key, *Record]
	var fx Effects
	switch in := in.(type) {
	case Tick:
	case Add:
		fx.Reply = &Reply{}
		news.Own, fx.Reply.Fault = c.added(in)
	case Remove:
		fx.Reply = &Reply{}
		news.Own = c.removed(in)
	case Restored:
		fx.Reply, news.Release = &Reply{}, true
	case Dismiss:
		fx.Reply = &Reply{}
		fx.Send = append(fx.Send, peer.SendMessage{Data: gossip.Marshal(gossip.Message[key, *Record]{Gone: in.Peer}, writeEntry)})
		fx.Dismissed = in.Peer
	case Gone:
		for _, n := range in.Peers {
			c.dismiss(n)
		}
		c.forgetOf(in.Peers)
	case Silent:
		c.silence(in.Peers)
	case Carried:
		c.carried = in.Peers
	case Reachable:
		news.Reachable = in.Peers
	case Message:
		var err error
		if news.Message, err = gossip.Unmarshal(in.Data, c.readEntry); err != nil {
			c.log.Counters().Bad++
		} else {
			fx.Dismissed = news.Message.Gone
		}
		news.From = in.From
	default:
		panic(fmt.Sprintf("dns: unknown input %T", in))
	}
	c.dismiss(fx.Dismissed)
	did := c.log.Step(now, news)
	for _, ch := range did.Changes {
		if news.Reachable == nil || !c.keep(now, ch) { // a change of the peers only drops entries
			c.apply(now, ch)
		}
	}
	if news.Reachable != nil {
		c.meet(news.Reachable)
	}
	c.expire(now)
	c.forget(now)
	if v := (View{Own: c.log.Len(), Counters: *c.log.Counters()}); c.shown == nil || *c.shown != v {
		c.shown, fx.Publish = &v, &v
	}
	for _, s := range did.Send {
		fx.Send = append(fx.Send, peer.SendMessage{To: s.To, Data: gossip.Marshal(s.Message, writeEntry)})
	}
	if fx.Reply != nil {
		fx.Reply.Count = len(did.Changes)
	}
	return fx
}

// Deadline returns the latest time for the next Tick, or the zero time if none is needed.
func (c *Core) Deadline() time.Time {
	at := c.log.Deadline()
	sooner := func(t time.Time) {
		if at.IsZero() || t.Before(at) {
			at = t
		}
	}
	if len(c.tombstones) > 0 {
		sooner(c.tombstones[0].Died.Add(tombstoneTime))
	}
	for n, a := range c.absences {
		if !c.outlasts(n, a) {
			sooner(a.until)
		}
	}
	return at
}

// added returns the log entries for an Add, or an error text for the user.
func (c *Core) added(in Add) (list []entry, fault string) {
	for _, r := range in.Records {
		r.Name = strings.TrimSuffix(r.Name, ".")
		if !c.cfg.Domain.Holds(Canonical(r.Name)) {
			continue
		}
		if err := cmp.Or(r.check(), c.cfg.Domain.Check(r.Name)); err != nil {
			return nil, err.Error()
		}
		if IsWildcard(r.Name) && len(r.Services) > 0 {
			return nil, "the wildcard " + r.Name + " cannot have services; give them to another name with -h"
		}
		list = append(list, entry{Key: r.key(), Value: &r})
	}
	if n := c.log.Len(); n+len(list) > MaxEntries {
		return nil, fmt.Sprintf("this peer has %d names, and no room for more", n)
	}
	return list, ""
}

func (c *Core) removed(in Remove) (list []entry) {
	name := Canonical(in.Name)
	for _, r := range c.candidates(in, name) {
		if (in.OwnerID == "" || r.OwnerID == in.OwnerID) && (!in.Addr.IsValid() || r.Addr == in.Addr) && (name == "" || Canonical(r.Name) == name) {
			list = append(list, entry{Key: r.key(), Value: &Record{Name: r.Name, OwnerID: r.OwnerID, Addr: r.Addr}, Removed: true})
		}
	}
	return list
}

// candidates returns a superset of the local records that a Remove matches. It scans the whole index only if the Remove has neither a name
// nor an owner ID.
func (c *Core) candidates(in Remove, name string) (list []*Record) {
	if name == "" && in.OwnerID != "" {
		c.held.AscendGreaterOrEqual(&Record{OwnerID: in.OwnerID}, func(r *Record) bool {
			if r.OwnerID == in.OwnerID {
				list = append(list, r)
			}
			return r.OwnerID == in.OwnerID
		})
		return list
	}
	all := c.index.Entries
	if name != "" {
		all = func() []Owned { return c.index.under(name) }
	}
	for _, o := range all() {
		if o.Origin == c.cfg.Name && !o.Dead {
			list = append(list, o.Record)
		}
	}
	return list
}

// apply applies a change of a log to the index.
func (c *Core) apply(now time.Time, ch gossip.Change[key, *Record]) {
	o := Owned{ch.Origin, &Entry{Record: ch.Value, Version: ch.Version, Dead: ch.Removed}}
	switch {
	case !ch.Removed:
		o.Record = c.asHeard(ch.Origin, ch.Value)
		c.index.add(o)
	case ch.Version > 0:
		o.Died = now
		c.index.add(o)
		c.tombstones = append(c.tombstones, o)
	default:
		c.index.remove(o)
	}
	if a := c.absences[ch.Origin]; a != nil {
		delete(a.kept, ch.Key)
	}
	if ch.Origin != c.cfg.Name {
		return
	}
	if ch.Removed {
		c.held.Delete(ch.Value)
	} else {
		c.held.ReplaceOrInsert(ch.Value)
	}
}

// forget drops tombstones from the index that have expired or exceed maxTombstones.
func (c *Core) forget(now time.Time) {
	for len(c.tombstones) > 0 && (len(c.tombstones) > maxTombstones || now.Sub(c.tombstones[0].Died) >= tombstoneTime) {
		c.index.forget(c.tombstones[0])
		c.tombstones = c.tombstones[1:]
	}
}

// forgetOf drops the tombstones of peers from the index.
func (c *Core) forgetOf(peers []peer.Name) {
	gone := make(map[peer.Name]bool, len(peers))
	for _, n := range peers {
		gone[n] = true
	}
	c.tombstones = slices.DeleteFunc(c.tombstones, func(o Owned) bool {
		if gone[o.Origin] {
			c.index.forget(o)
		}
		return gone[o.Origin]
	})
}

// Check verifies the invariants and returns the first violation.
func (c *Core) Check() error {
	alive, ours, away, held := 0, 0, 0, c.held.Len()
	for _, o := range c.index.Entries() {
		if o.Dead {
			continue
		}
		alive++
		if o.Origin == c.cfg.Name {
			ours++
		}
		if a := c.absences[o.Origin]; a != nil && a.kept[o.key()] == o {
			away++
		}
		if at, _ := c.index.addresses.first(placed{o.Addr, o}); at.Owned != o {
			return fmt.Errorf("dns: %v cannot be found by its address", o.Record)
		}
		if name, _ := c.index.suffixes.first(Canonical(o.Name)); name != Canonical(o.Name) {
			return fmt.Errorf("dns: %v cannot be found by its suffix", o.Record)
		}
	}
	if at, ends := c.index.addresses.own.Len(), c.index.suffixes.own.Len(); at != alive || ends != c.index.names.count {
		return fmt.Errorf("dns: %d entries have %d names, but %d are kept by address and %d by their ends", alive, c.index.names.count, at, ends)
	}
	if alive != c.index.Len() || ours != c.log.Len() || ours != held {
		return fmt.Errorf("dns: %d entries are alive, counted as %d; %d are ours, of %d, found as %d", alive, c.index.Len(), ours, c.log.Len(), held)
	}
	for _, a := range c.absences {
		away -= len(a.kept)
	}
	if away != 0 {
		return fmt.Errorf("dns: %d entries that are away are not in the index", -away)
	}
	return c.log.Check()
}
