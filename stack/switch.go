package stack

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Defaults for zero fields of Config.
const (
	DefaultMaxAge    = 10 * time.Minute
	DefaultCapacity  = 65536
	DefaultMaxGroups = 1024
)

// Config configures a Switch. Zero fields select defaults, but Seed should be set.
type Config struct {
	MaxAge    time.Duration // how long a silent MAC is remembered, in whole seconds
	Capacity  int           // size of the MAC table
	MaxGroups int           // multicast groups tracked; further ones are flooded
	Seed      uint64        // random; keeps an attacker from choosing MACs that collide in the table
	PerPort   PortLimits    // limits for each local port
}

// Switch is a learning Ethernet switch with split horizon; see Decide. All methods except Check are safe for concurrent use.
type Switch struct {
	table  macTable
	plan   atomic.Pointer[plan]
	limits PortLimits
	own    hostOnly

	drops         [DropReasons]atomic.Uint64
	badIGMP       atomic.Uint64
	badMLD        atomic.Uint64
	groupsRefused atomic.Uint64

	mu    sync.Mutex // held to replace plan, never to read it
	snoop snooper
	cfg   Config
}

// NewSwitch returns a switch without ports.
func NewSwitch(cfg Config) *Switch {
	if cfg.MaxAge <= 0 {
		cfg.MaxAge = DefaultMaxAge
	}
	if cfg.Capacity <= 0 {
		cfg.Capacity = DefaultCapacity
	}
	if cfg.MaxGroups <= 0 {
		cfg.MaxGroups = DefaultMaxGroups
	}
	s := &Switch{cfg: cfg, snoop: newSnooper(cfg.MaxGroups), limits: cfg.PerPort, own: newHostOnly(netip.Prefix{})}
	s.table.init(cfg.Capacity, Stamp(max(cfg.MaxAge/time.Second, 1)), cfg.Seed)
	if cfg.PerPort.MACs > 0 {
		s.table.behind = make([]atomic.Int32, 1<<16)
	}
	s.plan.Store(newPlan(nil, nil))
	return s
}

// Config returns the switch's configuration, with defaults filled in.
func (s *Switch) Config() Config { return s.cfg }

// AddPort adds a port, which may receive frames at once. It does nothing if the port exists with this kind, and replaces it if the kind
// differs. It panics if p is 0.
func (s *Switch) AddPort(p Port, kind PortKind) {
	if p == 0 || (kind != Local && kind != Remote) {
		panic(fmt.Sprintf("stack: add port %d of kind %d", p, kind))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.plan.Load().kind(p) != kind {
		s.setPort(p, kind)
	}
}

// Learn records a MAC as if it had sent a frame on port p, so that the first frames to it are not flooded. It ignores an unknown port,
// and an address that is no valid source.
func (s *Switch) Learn(now Stamp, mac MAC, p Port) {
	kind := s.plan.Load().kind(p)
	if kind != 0 && mac != (MAC{}) && !mac.IsMulticast() {
		s.table.learn(mac.bits(), p, now, s.macsBehind(kind))
	}
}

// RemovePort removes a port with its MACs and group members. Earlier verdicts and concurrent calls of Decide may still name the port.
func (s *Switch) RemovePort(p Port) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.plan.Load().kind(p) != 0 {
		s.setPort(p, 0)
	}
}

// setPort publishes a plan with port p changed; kind 0 removes it. The port's MACs are flushed on removal and again when the number is
// reused, because a concurrent Decide may have learnt one in between.
func (s *Switch) setPort(p Port, kind PortKind) {
	kinds := slices.Clone(s.plan.Load().kinds)
	for len(kinds) <= int(p) {
		kinds = append(kinds, 0)
	}
	kinds[p] = kind
	bypassed := maps.Clone(s.plan.Load().bypassed)
	delete(bypassed, p)
	s.replan(p, kinds, bypassed)
	s.table.forget(p)
}

// replan publishes a plan after port p has changed. The port's group members must be learnt again.
func (s *Switch) replan(p Port, kinds []PortKind, bypassed map[Port]bool) {
	next := newPlan(kinds, bypassed)
	next.meters = s.meters(kinds, p)
	s.snoop.forget(p)
	for key, d := range s.snoop.domains {
		next.segments[key] = d.segment(next)
	}
	s.plan.Store(next)
}

// Bypass sets whether multicast and broadcast frames skip a remote port, because they reach that peer by another path. Unicast frames are
// not affected.
func (s *Switch) Bypass(p Port, on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := s.plan.Load()
	if at.kind(p) != Remote || at.bypassed[p] == on {
		return
	}
	bypassed := map[Port]bool{}
	maps.Copy(bypassed, at.bypassed)
	if on {
		bypassed[p] = true
	} else {
		delete(bypassed, p)
	}
	s.replan(p, at.kinds, bypassed)
}

// Decide learns the frame's source address and returns where the frame goes. A flooded frame goes to:
//
//	from \ to      local ports                    remote ports
//	local          all but the one it came from   all
//	remote         all                            none: every peer gets its own copy
//
// Multicast and broadcast skip the ports set by Bypass. A learnt destination narrows the set to one port, and a group with known members to
// their ports. Frames that are unknown, unparsable or beyond a table's capacity are flooded, within the ingress port's limits. Frames that
// involve host-only addresses pass only between local ports.
//
// Decide neither retains nor modifies the frame. It takes no lock and does not allocate, except for multicast queries, reports and PIM.
func (s *Switch) Decide(now Stamp, frame []byte, in Port) Verdict {
	p := s.plan.Load()
	kind := p.kind(in)
	if kind == 0 {
		return s.drop(DropUnknownPort)
	}
	f := Frame(frame)
	if !f.Valid() {
		return s.drop(DropMalformed)
	}
	dst, src := f.dstBits(), f.srcBits()
	if src == 0 || src&macGroupBit != 0 {
		return s.drop(DropBadSource)
	}
	if dst&^0xf == reservedMAC {
		return s.drop(DropReserved)
	}
	s.table.learn(src, in, now, s.macsBehind(kind))
	if s.own.concerns(f) {
		return s.forwardHostOnly(p, now, f, in)
	}
	if dst&macGroupBit != 0 {
		return s.multicast(p, now, f, in)
	}
	out := s.table.lookup(dst, now)
	if out == in {
		return s.drop(DropSamePort)
	}
	switch outKind := p.kind(out); {
	case outKind == 0: // not learnt, or the port was just removed
		return s.flood(p.flood, p, now, in, broadcasts)
	case kind == Remote && outKind == Remote:
		return s.drop(DropHorizon)
	}
	return Verdict{Action: Unicast, Out: out}
}

// reservedMAC is 01:80:C2:00:00:00, the first of sixteen link-local addresses.
const reservedMAC = 0x0180_c200_0000

func (s *Switch) drop(why DropReason) Verdict {
	s.drops[why].Add(1)
	return Verdict{Action: Drop, Reason: why}
}

// spread forwards to a set of ports. If the set is empty, it drops the frame for the given reason.
func (s *Switch) spread(set *PortSet, action Action, otherwise DropReason) Verdict {
	if set.Len() == 0 {
		return s.drop(otherwise)
	}
	return Verdict{Action: action, Ports: set}
}

// Age expires MACs and multicast state. The caller should call it every few seconds, and at least once a minute: it also frees slots in the
// MAC table and brings learnt group membership into force.
func (s *Switch) Age(now Stamp) {
	s.table.age(now)
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, d := range s.snoop.domains {
		changed := s.snoop.age(d, now)
		if d.idle() {
			delete(s.snoop.domains, key)
			s.publish(key, nil)
		} else if changed {
			s.publish(key, d)
		}
	}
}

// Entry is one learnt MAC.
type Entry struct {
	MAC  MAC
	Port Port
	Seen Stamp // time of the last frame from it
}

// MACs returns the learnt addresses in no particular order. Expired ones are included until the next Age.
func (s *Switch) MACs() []Entry {
	var out []Entry
	for i := range s.table.slots {
		e := s.table.slots[i].entry.Load()
		if Port(e) != 0 {
			out = append(out, Entry{MAC: macFromBits(e >> 16), Port: Port(e), Seen: Stamp(s.table.slots[i].seen.Load())})
		}
	}
	return out
}

// Counters returns a snapshot of the counters.
func (s *Switch) Counters() Counters {
	c := Counters{
		Moved:         s.table.moved.Load(),
		NotLearnt:     s.table.notLearnt.Load(),
		BadIGMP:       s.badIGMP.Load(),
		BadMLD:        s.badMLD.Load(),
		GroupsRefused: s.groupsRefused.Load(),
	}
	for i := range s.drops {
		c.Drops[i] = s.drops[i].Load()
	}
	return c
}

// Check returns the first violated invariant. It is for tests and must not run concurrently with other methods.
func (s *Switch) Check() error {
	if err := s.table.check(); err != nil {
		return err
	}
	if err := s.plan.Load().check(); err != nil {
		return err
	}
	return s.snoop.check()
}
