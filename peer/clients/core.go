package clients

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"weave.example/weave/peer"
	"weave.example/weave/peer/gossip"
)

// maxItems limits the records, including removed ones, and the visits.
const maxItems = 16 * MaxClients

// Times.
const (
	keepRemoved = 365 * 24 * time.Hour // a host that was away for longer may restore a removed client
	keepOrphan  = 24 * time.Hour       // how long a visit waits for its record
	sweepDelay  = 2 * time.Second      // average delay after a change
)

// Core is one host's copy of the catalogue.
type Core struct {
	cfg   Config
	rand  *rand.Rand
	log   *gossip.Log[key, *item]
	items map[key]*item
	view  *View

	now     time.Time
	sweepAt time.Time // zero: nothing has changed
	expiry  time.Time // when the next client expires; zero if none will
	changed bool      // the view must be published again
	own     []entry   // to be added to this host's log
	fx      Effects
}

// New returns an empty Core. Calls of Restore must precede the first Step.
func New(cfg Config) *Core {
	r := rand.New(cfg.Rand)
	return &Core{
		cfg: cfg, rand: r, items: map[key]*item{},
		log: gossip.New[key](gossip.Config[*item]{
			Name: cfg.Name, Incarnation: cfg.Incarnation, Rand: r, HashFactor: 31, MaxEntries: maxItems, MaxBytes: 32 << 20,
			Size: func(i *item) int { return 16 + len(i.data) }, Equal: func(a, b *item) bool { return a.data == b.data },
		}),
	}
}

// Restore loads the Value of a Save.
func (c *Core) Restore(value []byte) error {
	i, err := parse(value)
	if err == nil {
		c.items[i.key] = i
	}
	return err
}

// Step processes one input and returns its effects.
func (c *Core) Step(now time.Time, in Input) Effects {
	if c.now = now; c.view == nil || !c.expiry.IsZero() && !now.Before(c.expiry) {
		c.publish()
	}
	var news gossip.Input[key, *item]
	switch in := in.(type) {
	case Tick:
	case Add:
		c.fx.Reply = c.add(in.Client)
	case Remove:
		c.fx.Reply = c.edit(in.Name, func(w *WireClient, _ Client) { w.Removed = millis(now) })
	case Disable:
		c.fx.Reply = c.edit(in.Name, func(w *WireClient, _ Client) { w.Disabled = true })
	case Enable:
		c.fx.Reply = c.enable(in)
	case Yield:
		c.fx.Reply = c.yield(in)
	case Report:
		for id, v := range in.Visits {
			if i, err := newVisit(id, v); err == nil {
				c.announce(i)
			}
		}
	case Reachable:
		news.Reachable = in.Peers
		c.sweepSoon()
	case Message:
		var err error
		if news.Message, err = gossip.Unmarshal(in.Data, readEntry); err != nil {
			c.log.Counters().Bad++
		}
		news.From = in.From
	default:
		panic(fmt.Sprintf("clients: unknown input %T", in))
	}
	c.step(news)
	if c.sweep(); len(c.own) > 0 {
		c.step(gossip.Input[key, *item]{})
	}
	if c.changed {
		c.publish()
	}
	fx := c.fx
	c.fx = Effects{}
	return fx
}

// step passes an input and this host's new entries to the log, and merges what other hosts have logged.
func (c *Core) step(news gossip.Input[key, *item]) {
	news.Own, c.own = c.own, nil
	out := c.log.Step(c.now, news)
	for _, s := range out.Send {
		c.fx.Send = append(c.fx.Send, peer.SendMessage{To: s.To, Data: gossip.Marshal(s.Message, writeEntry)})
	}
	for _, ch := range out.Changes {
		if ch.Origin == c.cfg.Name {
			c.changed = true // see Status.Keeper
			continue
		}
		if !ch.Removed {
			c.merge(ch.Value)
		}
		c.sweepSoon()
	}
}

func (c *Core) publish() {
	c.view, c.changed, c.expiry = c.buildView(), false, time.Time{}
	c.fx.Publish = c.view
	for i := range c.view.Clients {
		if s := &c.view.Clients[i]; !s.Expired {
			c.expiry = earlier(c.expiry, s.Expires)
		}
	}
}

// Deadline returns the time by which the core needs a Tick, or zero if it needs none.
func (c *Core) Deadline() time.Time {
	at := earlier(c.log.Deadline(), c.sweepAt)
	if c.expiry.IsZero() {
		return at
	}
	return earlier(at, earlier(c.expiry, c.now.Add(time.Minute))) // timers do not notice when the clock is set, or the host sleeps
}

// earlier returns the earlier of two times. Zero means never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

func (c *Core) add(client Client) *Reply {
	client.Creator, client.Created = c.cfg.Name, c.now
	if len(c.view.Clients) > 0 {
		client.Salt = c.view.Clients[0].Salt
	} else {
		for i := range client.Salt {
			client.Salt[i] = byte(c.rand.Uint32())
		}
	}
	record, err := newRecord(client)
	if err != nil {
		return &Reply{Fault: err.Error()}
	}
	if why := c.view.Conflict(&client); why != "" {
		return &Reply{Fault: why}
	}
	if !c.announce(record) {
		return &Reply{Fault: "the list of clients is full: 'weave client remove' makes room"}
	}
	return &Reply{Client: record.client}
}

func (c *Core) enable(in Enable) *Reply {
	for i := range c.view.Clients {
		s := c.view.Clients[i]
		if s.Name != in.Name {
			continue
		}
		if s.Expired && in.Expires == nil {
			return &Reply{Fault: fmt.Sprintf("the client %s has expired: give it more time with --expires 30d, or --expires never", s.Name)}
		}
		s.Networks = in.Networks
		if err := s.CheckNetworks(); err != nil {
			return &Reply{Fault: err.Error()}
		}
	}
	return c.edit(in.Name, func(w *WireClient, client Client) {
		if in.Expires != nil {
			w.Expires = millis(*in.Expires)
		}
		if client.Networks = in.Networks; len(in.Networks) > 0 {
			w.setNetworks(&client)
		}
		if w.Disabled || len(in.Networks) == 0 {
			w.Era++
		}
		w.Disabled = false
	})
}

// edit changes the clients with a name. The reply has the oldest.
func (c *Core) edit(name string, edit func(*WireClient, Client)) *Reply {
	r := &Reply{Fault: fmt.Sprintf("there is no client %.64q: 'weave client list' shows the names", name)}
	for i := range c.view.Clients {
		if s := &c.view.Clients[i]; s.Name == name {
			next := c.items[key{id: s.ID}].change(func(w *WireClient) { edit(w, s.Client) })
			if c.announce(next); r.Fault != "" {
				r = &Reply{Client: next.client}
			}
		}
	}
	return r
}

// announce merges an item of this host and adds it to the log. It reports whether the item was new.
func (c *Core) announce(i *item) bool {
	if !c.merge(i) {
		return false
	}
	c.own = append(c.own, entry{Key: i.key, Value: i})
	c.sweepSoon()
	return true
}

// merge stores an item if it is newer than the known one, and reports whether it did.
func (c *Core) merge(i *item) bool {
	had := c.items[i.key]
	switch {
	case had != nil && !i.newer(had), had == nil && c.obsolete(i):
		return false
	case had == nil && len(c.items) >= maxItems && !c.evictFor(i):
		c.log.Counters().Bad++
		return false
	}
	c.items[i.key], c.changed = i, true
	if had == nil || !i.visit || c.worthSaving(&had.session, &i.session) {
		c.fx.Save = append(c.fx.Save, Save{i.key.String(), []byte(i.data)})
	}
	return true
}

// worthSaving reports whether the change of a visit justifies a write to disk. Each client has a handshake every two minutes, and only its
// own host saves those.
func (c *Core) worthSaving(was, now *Visit) bool {
	return now.Host != was.Host || now.Endpoint != was.Endpoint || !slices.EqualFunc(now.Seats, was.Seats, Seat.Equal) ||
		now.Host == c.cfg.Name && now.Claim != was.Claim
}

// obsolete reports whether an item may be forgotten.
func (c *Core) obsolete(i *item) bool {
	if !i.visit {
		return !i.removed.IsZero() && c.now.Sub(i.removed) > keepRemoved
	}
	if record := c.items[key{id: i.id}]; record != nil {
		return !record.removed.IsZero()
	}
	return c.now.Sub(i.session.Handshake) > keepOrphan
}

func (c *Core) sweepSoon() {
	if c.sweepAt.IsZero() && len(c.items) > 0 {
		c.sweepAt = c.now.Add(sweepDelay/2 + time.Duration(c.rand.Int64N(int64(sweepDelay))))
	}
}

// sweep drops obsolete items and ensures that each other one is in the log of one reachable host.
func (c *Core) sweep() {
	if c.sweepAt.IsZero() || c.now.Before(c.sweepAt) {
		return
	}
	c.sweepAt = time.Time{}
	for k, i := range c.items {
		if c.obsolete(i) {
			delete(c.items, k)
			c.fx.Save = append(c.fx.Save, Save{Key: k.String()})
		}
	}
	c.own = append(c.own, c.log.Adopt(c.items, func(key) bool { return false })...)
}

// Check returns an error for the first broken invariant.
func (c *Core) Check() error {
	for k, i := range c.items {
		if again, err := parse([]byte(i.data)); err != nil || again.key != k {
			return fmt.Errorf("clients: item %s is %+v: %v", k, i, err)
		}
	}
	return c.log.Check()
}
