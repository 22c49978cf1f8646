package single

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"time"

	"weave.example/weave/peer"
	"weave.example/weave/peer/gossip"
)

var errFull = errors.New("this host has too many containers of single services: remove some that are stopped")

// Config configures a Core.
type Config struct {
	Name        peer.Name
	Nickname    string
	Incarnation uint64 // the incarnation that the mesh announces
	Rand        rand.Source
	Ephemeral   bool // the host may vanish: its single containers are copies, and no other host learns its claims
}

// Core is one peer's replica of all claims.
type Core struct {
	cfg     Config
	log     *gossip.Log[peer.Name, *statement]
	own     map[string]Claim         // by ID
	former  map[string]Claim         // by service
	all     map[peer.Name]*statement // the latest of each host, including this one
	doubts  map[string]doubt         // by project
	heard   heard
	present []string // as in Present
	gone    []peer.Name
	peers   map[peer.Name]uint64
	shown   *View
	kept    string // the statement that an ephemeral host has saved for itself
	full    bool   // a claim was refused for its size, and none has ended since
	fx      Effects
}

// New returns a Core without claims.
func New(cfg Config) *Core {
	return &Core{
		cfg: cfg, own: map[string]Claim{}, former: map[string]Claim{}, all: map[peer.Name]*statement{}, doubts: map[string]doubt{},
		log: gossip.New[peer.Name](gossip.Config[*statement]{
			Name: cfg.Name, Incarnation: cfg.Incarnation, Rand: rand.New(cfg.Rand), HashFactor: 1 << 8, MaxEntries: maxHosts, MaxBytes: 64 << 20,
			Size: func(s *statement) int { return 64 + len(s.raw) }, Equal: func(a, b *statement) bool { return a.raw == b.raw }, Hurry: true,
		}),
	}
}

// Restore loads a value of Effects.Save. It must be called before the first Step.
func (c *Core) Restore(data []byte) error {
	s, err := readStatement(data)
	if err != nil {
		return err
	}
	if c.all[s.Host] = s; s.Host == c.cfg.Name {
		c.present = s.Projects
		for _, one := range s.Claims {
			c.own[one.ID] = one
		}
		for _, one := range s.Former {
			c.former[one.Service] = one
		}
		if c.cfg.Ephemeral {
			c.kept = s.raw
			delete(c.all, s.Host)
		}
	}
	return nil
}

// Step processes one input and returns its effects. now must not decrease between calls.
func (c *Core) Step(now time.Time, in Input) Effects {
	c.fx = Effects{Save: map[peer.Name][]byte{}}
	var news gossip.Input[peer.Name, *statement]
	due := true
	switch in := in.(type) {
	case Tick:
		due = false
	case Want:
		c.fx.Reply = &Reply{c.want(now, in)}
	case Runs:
		c.fx.Reply = &Reply{}
		if one, ok := c.own[in.ID]; ok {
			one.Running = in.Running
			c.own[in.ID] = one
		}
	case Release:
		c.fx.Reply = &Reply{}
		c.release(in.ID)
		c.full = false
	case Running:
		c.fx.Reply = &Reply{}
		c.forget(in)
	case Take:
		c.fx.Reply = &Reply{c.take(now, in)}
	case Waive:
		c.fx.Reply = &Reply{}
		c.waive(in)
	case Retract:
		c.fx.Reply = &Reply{}
		c.retract(in)
	case Yield:
		c.fx.Reply = &Reply{}
		c.giveWay(in)
	case Present:
		c.present = in.Projects
	case Gone:
		c.gone = in.Hosts
	case Reachable:
		c.peers, news.Reachable = in.Peers, in.Peers
	case Message:
		var err error
		if news.Message, err = gossip.Unmarshal(in.Data, readEntry); err != nil {
			c.log.Counters().Bad++
		}
		news.From, due = in.From, false
	default:
		panic(fmt.Sprintf("single: unknown input %T", in))
	}
	if c.gossip(now, news) || due || c.shown == nil || c.shown.Complete != c.log.Complete() || len(c.doubts) > 0 {
		c.learn()
		c.yield()
		c.noteMoves()
		c.state(now)
		c.gossip(now, gossip.Input[peer.Name, *statement]{Own: c.log.Adopt(c.all, func(peer.Name) bool { return false })})
		c.resolve()
		v := c.view()
		v.spread = c.spread()
		v.doubts = maps.Clone(c.doubts)
		v.heard = maps.Clone(c.heard)
		if !reflect.DeepEqual(v, c.shown) {
			c.shown = v
			c.fx.Publish = v.Indexed()
		}
	}
	return c.fx
}

// Deadline returns the latest time for the next Tick, or the zero time if none is needed.
func (c *Core) Deadline() time.Time { return c.log.Deadline() }

// gossip steps the log, and reports whether an entry has changed.
func (c *Core) gossip(now time.Time, in gossip.Input[peer.Name, *statement]) bool {
	did := c.log.Step(now, in)
	for _, s := range did.Send {
		c.fx.Send = append(c.fx.Send, peer.SendMessage{To: s.To, Data: gossip.Marshal(s.Message, writeEntry)})
	}
	return len(did.Changes) > 0
}

// retract removes a network from a claim, and the claim with its last network.
func (c *Core) retract(in Retract) {
	one := c.own[in.ID]
	one.Networks = slices.DeleteFunc(slices.Clone(one.Networks), func(n string) bool { return n == in.Network })
	if len(one.Networks) == 0 {
		delete(c.own, in.ID)
		return
	}
	c.own[in.ID] = one
}

func (c *Core) want(now time.Time, in Want) error {
	was := c.own[in.ID]
	if was.Service != in.Service {
		was = Claim{}
	}
	one := in.with(was)
	if was.Copy && in.Starting {
		was = Claim{}
	}
	one.Networks, one.Copy, one.Since = union(one.Networks, was.Networks), was.Copy, cmp.Or(was.Since, now.UnixMilli())
	// The host keeps its rank where it has the service already. In any other network it comes last.
	added := one
	for _, o := range c.own {
		if !o.Copy && o.meets(one) {
			one.Since = min(one.Since, o.Since)
			added.Networks = slices.DeleteFunc(slices.Clone(added.Networks), func(n string) bool { return slices.Contains(o.Networks, n) })
		}
	}
	v := c.view()
	one.Copy = one.Copy || v.Rival(added) != nil
	for _, o := range v.others[one.Service] {
		if len(added.Networks) == len(one.Networks) && !one.Copy && o.meets(one) { // a label may make them rivals later
			one.Since = max(one.Since, o.Since+1)
		}
	}
	room := maxStatement * 3 / 4 // the rest is for flags that are set later
	switch {
	case one.Single || one.Copy || len(one.Moves) > 0:
	case one.Volume:
		room /= 2
	default:
		delete(c.own, one.ID)
		return nil
	}
	next := maps.Clone(c.own)
	next[one.ID] = one
	if size := len(encode(next)); size > room && size > len(encode(c.own)) {
		c.full = true
		return errFull
	}
	c.own = next
	if !one.Copy {
		delete(c.former, one.Service)
	}
	return nil
}

// learn takes the latest statements from the logs, and drops those of hosts that are gone.
func (c *Core) learn() {
	ignored := func(n peer.Name) bool { return n != c.cfg.Name && slices.Contains(c.gone, n) }
	for origin := range c.log.Origins() {
		for n, s := range c.log.Entries(origin) {
			if !ignored(n) && s.supersedes(c.all[n]) && (c.all[n] != nil || len(c.all) < maxHosts-1 || c.evictFor(s)) {
				c.all[n], c.fx.Save[n] = s, []byte(s.raw)
			}
		}
	}
	for n := range c.all {
		if ignored(n) {
			delete(c.all, n)
			c.fx.Save[n] = nil
		}
	}
}

// yield turns the local claims that have lost into copies.
func (c *Core) yield() {
	v := c.view()
	for id, one := range c.own {
		if c.loses(v, one) {
			one.Copy = true
			c.own[id] = one
		}
	}
}

func (c *Core) loses(v *View, one Claim) bool {
	r := v.Rival(one)
	if c.cfg.Ephemeral {
		return one.Single || r != nil
	}
	return r != nil && (byAge(*r, Hosted{Claim: one, Host: c.cfg.Name}) < 0 || slices.Contains(c.gone, c.cfg.Name))
}

// state makes a new statement if the latest one under this host's name is not true. That one may be from before the host lost its state.
func (c *Core) state(now time.Time) {
	s := &statement{Host: c.cfg.Name, Nickname: c.cfg.Nickname, Projects: c.present}
	was := cmp.Or(c.all[s.Host], &statement{Nickname: s.Nickname})
	s.Claims = slices.SortedFunc(maps.Values(c.own), func(a, b Claim) int { return strings.Compare(a.ID, b.ID) })
	if c.cfg.Ephemeral {
		defer c.keep(*s)
		s.Claims = nil
		s.Projects = nil
	}
	s.Former = slices.SortedFunc(maps.Values(c.former), func(a, b Claim) int { return strings.Compare(a.Service, b.Service) })
	sameClaims := slices.Equal(encode(was.Claims), encode(s.Claims)) && slices.Equal(encode(was.Former), encode(s.Former))
	if sameClaims && was.Nickname == s.Nickname && slices.Equal(was.Projects, s.Projects) {
		return
	}
	s.Version = min(max(was.Version+1, now.UnixMilli()), maxVersion)
	s.raw = string(encode(s))
	c.all[s.Host], c.fx.Save[s.Host] = s, []byte(s.raw)
}

// keep saves the true statement of an ephemeral host, in place of any that others know.
func (c *Core) keep(s statement) {
	s.Version = 1
	raw := ""
	if len(s.Claims) > 0 {
		raw = string(encode(s))
	}
	if raw != c.kept || c.fx.Save[s.Host] != nil {
		c.kept = raw
		c.fx.Save[s.Host] = append([]byte(nil), raw...) // nil without claims
	}
}

func (c *Core) view() *View {
	v := &View{
		Own: maps.Clone(c.own), Complete: c.log.Complete(), Peers: c.peers,
		others: map[string][]Hosted{}, self: c.cfg.Name, nickname: cmp.Or(c.cfg.Nickname, c.cfg.Name.String()), ephemeral: c.cfg.Ephemeral, full: c.full,
	}
	for n, s := range c.all {
		if n == c.cfg.Name {
			continue
		}
		_, reachable := c.peers[n]
		for _, one := range s.Claims {
			v.others[one.Service] = append(v.others[one.Service], Hosted{one, n, cmp.Or(s.Nickname, n.String()), reachable})
		}
		for _, one := range s.Former {
			v.former = append(v.former, Hosted{one, n, cmp.Or(s.Nickname, n.String()), reachable})
		}
	}
	for _, one := range c.former {
		v.former = append(v.former, Hosted{one, v.self, v.nickname, true})
	}
	slices.SortFunc(v.former, func(a, b Hosted) int { return cmp.Or(a.Host.Compare(b.Host), strings.Compare(a.Service, b.Service)) })
	for _, list := range v.others {
		slices.SortStableFunc(list, byAge)
	}
	return v
}

// Check verifies the invariants and returns the first violation.
func (c *Core) Check() error {
	v := c.view()
	for _, one := range c.own {
		if !one.Copy && c.loses(v, one) {
			return fmt.Errorf("single: %s has lost %s, and is no copy", one.Name, one.Service)
		}
	}
	for _, n := range c.gone {
		if n != c.cfg.Name && c.all[n] != nil {
			return fmt.Errorf("single: %v is gone, and has claims", n)
		}
	}
	return c.log.Check()
}
