package filter

import (
	"maps"
	"net/netip"
	"sync/atomic"

	"weave.example/weave/stack/tally"
)

// Count counts the packets and bytes of one kind of decision.
type Count struct{ Packets, Bytes atomic.Uint64 }

func (c *Count) add(bytes int) {
	c.Packets.Add(1)
	c.Bytes.Add(uint64(bytes))
}

// Names of the counters that belong to no rule.
const (
	CountDefault   = "default"   // no rule matched
	CountOther     = "other"     // neither IP nor ARP
	CountTagged    = "tagged"    // with a VLAN tag
	CountMalformed = "malformed" // IP that cannot be parsed
	CountFragments = "fragments" // fragments whose first fragment did not pass

	// CountUntracked counts flows that were evicted from the full flow table, or did not fit into it.
	CountUntracked = "untracked"
)

// CountNames lists the counters that belong to no rule.
var CountNames = []string{CountDefault, CountOther, CountTagged, CountFragments, CountMalformed, CountUntracked}

// Counts holds counters across policy changes, so an unchanged rule keeps its count. It is not safe for concurrent use.
type Counts struct{ byName map[string]*Count }

// NewCounts returns an empty set of counters.
func NewCounts() *Counts { return &Counts{map[string]*Count{}} }

// Of returns the counter for a rule's text or for one of CountNames, creating it if needed.
func (c *Counts) Of(name string) *Count {
	if c.byName[name] == nil {
		c.byName[name] = &Count{}
	}
	return c.byName[name]
}

// Filter is a policy compiled for filtering packets.
type Filter struct {
	fallback Action
	audit    bool
	rules    []compiled
	claimed  int // see Document.Claimed
	operands []side
	index    *index // nil if it would be too large; rules are then searched linearly
	known    map[netip.Addr]*holder
	hosts    int // index of the operand for hosts' own addresses
	service  netip.Prefix
	flows    *Flows
	gen      uint32
	forbids  bool // adding a member can forbid a flow: there is a deny rule, or the default is allow
	counts   struct{ fallback, other, tagged, broken, fragments *Count }
}

// compiled is a rule with its counter.
type compiled struct {
	*Rule
	count *Count
}

// side is the static part of an operand. Known addresses are matched by the operand's bit in holder.in.
type side struct {
	any  bool
	nets []netip.Prefix
}

// holder lists the operands that contain a known address. It is immutable.
type holder struct {
	in    bits
	class *class // for the index
}

// New compiles a policy. service is the range in which this host serves DNS to its containers; it is invalid if there is none.
func New(d *Document, m *Members, service netip.Prefix, flows *Flows, counts *Counts) *Filter {
	f := &Filter{fallback: d.Default, audit: d.Audit, claimed: d.Claimed, index: newIndex(d), hosts: d.Hosts, service: service, flows: flows, gen: flows.gen.Add(1) & genMask, forbids: d.Default == Allow}
	for i := range d.Operands {
		f.operands = append(f.operands, side{d.Operands[i].Any, d.Operands[i].Nets()})
	}
	for i := range d.Rules {
		f.rules = append(f.rules, compiled{&d.Rules[i], counts.Of(d.RuleText(i))})
		f.forbids = f.forbids || d.Rules[i].Action == Deny
	}
	f.counts.fallback, f.counts.other = counts.Of(CountDefault), counts.Of(CountOther)
	f.counts.tagged, f.counts.broken, f.counts.fragments = counts.Of(CountTagged), counts.Of(CountMalformed), counts.Of(CountFragments)
	f.known = make(map[netip.Addr]*holder, len(m.byAddr))
	for a, h := range m.byAddr {
		f.known[a] = f.holder(h.in)
	}
	return f
}

// With returns a copy of the filter with changed members. It must not run concurrently with New or With. Established flows are evaluated
// again, unless the changes only add members to allow rules.
func (f *Filter) With(m *Members, changes []Change) *Filter {
	n := *f
	n.known = maps.Clone(f.known)
	again := f.forbids
	for _, c := range changes {
		again = again || !c.Added
		if h := m.byAddr[c.Addr]; h != nil {
			n.known[c.Addr] = n.holder(h.in)
		} else {
			delete(n.known, c.Addr)
		}
	}
	if again {
		n.gen = f.flows.gen.Add(1) & genMask
	}
	return &n
}

func (f *Filter) holder(in bits) *holder {
	h := &holder{in: in, class: noClass}
	if f.index != nil {
		h.class = f.index.class(in)
	}
	return h
}

// Judge reports whether a frame may pass. frame needs to hold only the headers. Its segment and its full length serve the counters.
func (f *Filter) Judge(now Stamp, segment uint16, frame []byte, size int) bool {
	return f.judge(now, segment, frame, size) || f.audit
}

func (f *Filter) judge(now Stamp, segment uint16, frame []byte, size int) bool {
	p := parse(frame)
	p.segment, p.size = segment, size
	switch p.kind {
	case kindPass:
		return true
	case kindTagged:
		f.counts.tagged.add(size)
		return false
	case kindBroken:
		f.counts.broken.add(size)
		return false
	case kindOther:
		f.counts.other.add(size)
		return f.fallback == Allow
	case kindFragment:
		if _, state := f.flows.find(now, f.flows.fragmentTag(&p)); state != 0 {
			return true
		}
		f.counts.fragments.add(size)
		return false
	case kindICMPErr:
		if p.about.src == p.tuple.dst && (f.fresh(now, p.about) || f.fresh(now, p.about.reverse())) {
			return true
		}
	case kindPacket:
	}
	if !f.passes(now, &p) {
		return false
	}
	if p.first {
		f.flows.put(now, f.flows.fragmentTag(&p), flowState(now+FlowFragments, 0, f.gen))
	}
	return true
}

// passes evaluates a packet whose ports are known.
func (f *Filter) passes(now Stamp, p *packet) bool {
	t := &p.tuple
	tag := f.flows.tag(*t)
	slot, state := f.flows.find(now, tag)
	if slot != nil && uint32(state)&genMask == f.gen {
		f.renew(now, slot, state, p)
		return true
	}
	if f.isService(t) || f.isDHCP(t) {
		return true
	}
	if pass, known := f.answer(now, p); known {
		return pass
	}
	if slot == nil && p.flags&tcpACK != 0 && f.flows.mayAnswer(now, midwayTime, t) {
		f.flows.put(now, f.flows.tag(t.reverse()), flowState(now+FlowTCP, 0, 0))
		pass, _ := f.answer(now, p)
		return pass
	}
	rule := f.decide(t)
	count, action := f.counts.fallback, f.fallback
	if rule != nil {
		count, action = rule.count, rule.Action
	}
	count.add(p.size)
	if action == Deny {
		// An audit tracks the flow, so that its replies are no denials. Of TCP it takes only what surely comes from the client, because
		// enforcement would cut a connection that is tracked in the wrong direction.
		if f.audit && t.proto == protoTCP && !p.opens() && !p.requests() {
			return true
		}
		if f.record(now, p, t); !f.audit {
			return false
		}
	}
	if p.opens() { // a SYN replaces a connection in the opposite direction between the same ports
		if back, _ := f.flows.find(now, f.flows.tag(t.reverse())); back != nil {
			back.state.Store(0)
		}
	}
	if slot != nil && !p.empty { // a known flow that is still allowed
		f.renew(now, slot, state, p)
		return true
	}
	if p.begins() && (t.proto == protoTCP || !f.flows.mayAnswer(now, inFlightTime, t)) {
		f.flows.put(now, tag, flowState(now+p.initialTimeout(), 0, f.gen))
	}
	return true
}

// record counts a denied packet of the flow t.
func (f *Filter) record(now Stamp, p *packet, t *tuple) {
	k := t.key(tally.Denied, p.segment)
	f.flows.Denials.Create(uint32(now), &k, 1, p.size-etherLen)
}

// initialTimeout returns how long a flow is remembered after only its first packet.
func (p *packet) initialTimeout() Stamp {
	switch {
	case p.tuple.proto != protoTCP:
		return FlowOnce
	case p.flags&tcpSYN != 0:
		return FlowHandshake
	}
	return FlowNew
}

// renew records a client's packet of a known flow. While nothing changes, it writes at most once a second.
func (f *Filter) renew(now Stamp, slot *flowSlot, state uint64, p *packet) {
	if p.ends() {
		f.end(now, slot, state, p, clientEnded)
		return
	}
	ended := state & endMask
	if p.flags&tcpSYN != 0 && !f.ignoresFlags(state, p) {
		ended = 0
	}
	var timeout Stamp
	switch {
	case p.tuple.proto != protoTCP:
		timeout = FlowNew
	case ended&closedBit != 0:
		timeout = FlowClosed
	case p.flags&tcpSYN != 0:
		timeout = FlowHandshake
	default:
		timeout = FlowTCP
	}
	slot.change(state, flowState(now+timeout, ended, f.gen))
}

// end records a FIN or RST of a known flow. sender is clientEnded or serverEnded. After the first FIN the other side may go on sending (RFC
// 9293, section 3.6), so the flow keeps its timeout. Its FIN or any RST closes the flow, whose next packet is then evaluated again.
func (f *Filter) end(now Stamp, slot *flowSlot, state uint64, p *packet, sender uint64) {
	ended := state & endMask
	switch {
	case f.ignoresFlags(state, p):
	case p.flags&tcpRST != 0:
		slot.state.Store(flowState(now+FlowClosed, ended|sender|closedBit, 0))
	case ended&^(sender|closedBit) != 0:
		slot.state.Store(flowState(now+FlowClosed, ended|closedBit, 0))
	case ended != 0: // a repeated FIN
	case sender == clientEnded:
		slot.state.Store(flowState(now+FlowTCP, sender, uint32(state)))
	default:
		slot.state.Store(state | sender)
	}
}

// ignoresFlags reports whether a packet neither opens nor closes its flow, because it is a fragment and needs no evaluation.
func (f *Filter) ignoresFlags(state uint64, p *packet) bool {
	return p.first && uint32(state)&genMask == f.gen
}

// fresh reports whether a flow was allowed by the current generation of the filter.
func (f *Filter) fresh(now Stamp, t tuple) bool {
	slot, state := f.flows.find(now, f.flows.tag(t))
	return slot != nil && uint32(state)&genMask == f.gen
}

// answer evaluates a packet as the reply to a flow; known is false if there is no such flow. A flow that is no longer allowed stays until it
// expires. Its next reply would otherwise start a flow in the opposite direction, and the client's packets would pass as replies to that.
func (f *Filter) answer(now Stamp, p *packet) (pass, known bool) {
	if p.opens() || p.empty {
		return false, false
	}
	t := p.tuple.reverse()
	slot, state := f.flows.find(now, f.flows.tag(t))
	if slot == nil {
		return false, false
	}
	if uint32(state)&genMask != f.gen {
		rule := f.decide(&t)
		if rule == nil && f.fallback == Deny || rule != nil && rule.Action == Deny {
			if f.audit { // the client's next packet is recorded
				return true, true
			}
			f.record(now, p, &t)
			return false, true
		}
	}
	if p.ends() {
		f.end(now, slot, state, p, serverEnded)
	} else {
		slot.change(state, state&^genMask|uint64(f.gen))
	}
	return true, true
}

// isService reports whether a packet is a query to, or a reply from, this host's name server.
func (f *Filter) isService(t *tuple) bool {
	if t.proto != protoUDP && t.proto != protoTCP {
		return false
	}
	return t.dport == 53 && f.service.Contains(t.dst) || t.sport == 53 && f.service.Contains(t.src)
}

// unknownHolder stands for addresses without a known endpoint.
var unknownHolder = &holder{class: noClass}

// decide returns the rule that decides on a packet, or nil.
func (f *Filter) decide(t *tuple) *compiled {
	from, to := f.known[t.src], f.known[t.dst]
	if from == nil {
		from = unknownHolder
	}
	if to == nil {
		to = unknownHolder
	}
	i := f.first(t, from, to, 0)
	if i >= 0 && i < f.claimed && f.rules[i].Action == Allow {
		i = f.first(t, from, to, f.claimed)
	}
	if i < 0 {
		return nil
	}
	return &f.rules[i]
}

// first returns the index of the first rule from start on that matches a packet, or -1. Without an index it tries one after another.
func (f *Filter) first(t *tuple, from, to *holder, start int) int {
	if f.index != nil {
		return f.index.first(t, from.class, to.class, start)
	}
	for i := start; i < len(f.rules); i++ {
		r := &f.rules[i]
		if !r.Has(t.proto) || len(r.Ports) > 0 && !r.HasPort(t.dport) {
			continue
		}
		if f.within(r.From, from.in, t.src) && f.within(r.To, to.in, t.dst) {
			return i
		}
	}
	return -1
}

func (f *Filter) within(operand int, known bits, a netip.Addr) bool {
	s := &f.operands[operand]
	return s.any || known.has(operand) || contains(s.nets, a)
}

var (
	broadcast4     = netip.AddrFrom4([4]byte{255, 255, 255, 255})
	allDHCPServers = netip.AddrFrom16([16]byte{0: 0xff, 1: 0x02, 13: 1, 15: 2}) // ff02::1:2
)

// isDHCP reports whether a packet is DHCP that passes under any policy: a request to everyone or to a host, or a reply from a host (RFC
// 2131, section 4.1; RFC 8415, section 7.2). Replies from containers are excluded, because a rogue server could assign addresses and
// routers.
func (f *Filter) isDHCP(t *tuple) bool {
	client, server := uint16(68), uint16(67)
	if t.src.Is6() {
		client, server = 546, 547
	}
	switch {
	case t.proto != protoUDP:
	case t.sport == client && t.dport == server:
		return t.dst == broadcast4 || t.dst == allDHCPServers || f.isHost(t.dst)
	case t.sport == server && t.dport == client:
		return f.isHost(t.src)
	}
	return false
}

func (f *Filter) isHost(a netip.Addr) bool {
	h := f.known[a]
	return h != nil && h.in.has(f.hosts)
}
