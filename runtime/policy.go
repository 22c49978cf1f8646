package runtime

import (
	"cmp"
	"hash/fnv"
	"maps"
	"net/netip"
	"slices"
)

// Policy is a policy for the frames on a bridge, in the form that is compiled for the kernel.
type Policy struct {
	Allow   bool // the verdict if no rule matches
	Audit   bool // denied packets are recorded, but pass
	Sides   []Side
	Rules   []PolicyRule
	Claimed int            // the number of the first rules, which come from labels; one of them that allows passes the packet on to the others
	Members [][]netip.Addr // current members of each Dynamic side; PolicyChange reports later changes
	About   int            // in a policy of pods: the side with the selected pods; the rules allow traffic between other pods
}

// Side is the source or destination of rules: any address, subnets, or a changing set of members.
type Side struct {
	Text    string // with Nets, identifies the side across policies
	Any     bool
	Dynamic bool // it has members
	Hosts   bool // it contains the hosts' own addresses, from which DHCP may answer
	Nets    []netip.Prefix
}

// PolicyRule is one rule. The first rule that matches a packet decides.
type PolicyRule struct {
	Text     string // identifies its counter across policies
	Allow    bool
	From, To int     // indexes into Policy.Sides
	Protos   []uint8 // empty matches all; 1 stands for both ICMP and ICMPv6
	Ports    []PortRange
}

// PortRange is a range of destination ports.
type PortRange struct{ First, Last uint16 }

// PolicyChange adds a member to a side or removes one.
type PolicyChange struct {
	Side  int
	Addr  netip.Addr
	Added bool
}

// PolicyCount is the value of a rule's counter.
type PolicyCount struct{ Packets, Bytes uint64 }

// A PolicyRefusal says that the kernel lacks a policy, although its table was rebuilt. The zero value means that it has the policy.
//
// While the kernel refuses any policy that is no audit, the bridge is closed: its ports are dormant. It opens with the next write that
// succeeds, or when the policy is removed. Like the policy, that state outlasts the daemon.
type PolicyRefusal struct {
	Err     error
	Closed  bool // the bridge passes no frames
	Allowed bool // the user accepts that it stays open
}

// Allows reports whether the policy allows the first packet of a flow. member reports whether an address is a member of a side.
func (p *Policy) Allows(from netip.Addr, to netip.AddrPort, proto uint8, member func(side int, a netip.Addr) bool) bool {
	within := func(side int, a netip.Addr) bool {
		s := &p.Sides[side]
		return s.Any || slices.ContainsFunc(s.Nets, func(n netip.Prefix) bool { return n.Contains(a) }) || s.Dynamic && member(side, a)
	}
	for i := 0; i < len(p.Rules); i++ {
		r := &p.Rules[i]
		if len(r.Protos) > 0 && !slices.Contains(r.Protos, proto) {
			continue
		}
		if len(r.Ports) > 0 && !slices.ContainsFunc(r.Ports, func(x PortRange) bool { return x.First <= to.Port() && to.Port() <= x.Last }) {
			continue
		}
		if !within(r.From, from) || !within(r.To, to.Addr()) {
			continue
		}
		if i >= p.Claimed || !r.Allow {
			return r.Allow
		}
		i = p.Claimed - 1
	}
	return p.Allow
}

// PolicyPlan arranges the rules of a policy so that a packet skips most of them. Walking the plan finds the same first match as trying all
// rules in order: parts keep the order of their rules, and a packet skips only rules that cannot match it. A rule may appear in several
// leaves, and is checked in full in each.
type PolicyPlan struct {
	Unions [][]int      // extra sides, numbered after Policy.Sides; each is the union of the listed sides
	Claims []PolicyPart // with the rules from labels
	Parts  []PolicyPart // with the others
}

// PolicyPart is a run of rules. A packet can skip it unless its source is in the side From and its destination in the side To.
type PolicyPart struct {
	From, To int
	Rules    []int        // in order; with Leaves, the rules for all protocols, which are tried after them
	Leaves   []PolicyLeaf // by protocol and port; at most one applies to a packet
}

// PolicyLeaf holds the rules for a port range of one protocol. The range is 0 for protocols without ports.
type PolicyLeaf struct {
	Proto uint8
	Ports PortRange
	Parts []PolicyPart // without leaves
}

// NoSide in a PolicyPart matches every address.
const NoSide = -1

const (
	planRun   = 32 // maximum number of rules to try one by one
	planLeaf  = 8  // minimum number of rules after which a leaf may end
	planWide  = 4  // maximum number of wide rules in a part with leaves; each leaf repeats them
	planCopy  = 3  // maximum factor by which leaves may multiply the rules, and unions the members
	wideRange = 1 << 14
)

// PlanPolicy computes a plan. Its unions also depend on the current number of members. A small change to the policy causes only a small
// change to the plan.
func PlanPolicy(p *Policy) PolicyPlan {
	pl := &planner{policy: p, known: map[string]int{}}
	for _, m := range p.Members {
		pl.members += len(m)
	}
	pl.spare = planCopy*pl.members + 8192
	pl.plan.Claims = pl.parts(0, p.Claimed)
	pl.plan.Parts = pl.parts(p.Claimed, len(p.Rules))
	return pl.plan
}

// parts arranges the rules from at up to last.
func (pl *planner) parts(at, last int) (parts []PolicyPart) {
	var plain []int // rules since the last part with leaves
	flush := func() {
		parts = append(parts, pl.blocks(plain)...)
		plain = nil
	}
	for at < last {
		end := min(pl.stretch(at), last)
		if leaves, wide, ok := pl.leaves(at, end); ok {
			flush()
			parts = append(parts, PolicyPart{From: NoSide, To: NoSide, Rules: wide, Leaves: leaves})
		} else {
			for ; at < end; at++ {
				plain = append(plain, at)
			}
		}
		at = end
	}
	flush()
	return parts
}

// PlainPlan returns the plan that tries all rules in order.
func PlainPlan(p *Policy) PolicyPlan {
	var all []int
	for i := range p.Rules {
		all = append(all, i)
	}
	one := func(rules []int) []PolicyPart { return []PolicyPart{{From: NoSide, To: NoSide, Rules: rules}} }
	return PolicyPlan{Claims: one(all[:p.Claimed]), Parts: one(all[p.Claimed:])}
}

type planner struct {
	policy  *Policy
	plan    PolicyPlan
	known   map[string]int // unions by their sides
	members int
	spare   int // remaining budget for the members of unions
}

// stretch returns the end of the longest run from at that has at most planWide wide rules.
func (pl *planner) stretch(at int) int {
	wide := 0
	for ; at < len(pl.policy.Rules); at++ {
		if pl.policy.Rules[at].wide() {
			if wide++; wide > planWide {
				return at
			}
		}
	}
	return at
}

// wide reports whether a rule applies to all protocols or to a large share of the ports.
func (r *PolicyRule) wide() bool {
	if len(r.Protos) == 0 {
		return true
	}
	total := 0
	for _, p := range r.Ports {
		total += int(p.Last-p.First) + 1
	}
	return total > wideRange || len(r.Ports) == 0 && slices.ContainsFunc(r.Protos, HasPorts)
}

// HasPorts reports whether proto is TCP, UDP or SCTP. They have their ports at the same offset (RFC 9293, RFC 768, RFC 9260).
func HasPorts(proto uint8) bool { return proto == 6 || proto == 17 || proto == 132 }

// leaves groups a run of rules by protocol and port. It reports false if that would not pay.
func (pl *planner) leaves(at, end int) (leaves []PolicyLeaf, wide []int, ok bool) {
	if end-at <= planRun {
		return nil, nil, false
	}
	var protos []uint8
	for i := at; i < end; i++ {
		r := &pl.policy.Rules[i]
		if len(r.Protos) == 0 {
			wide = append(wide, i)
		}
		protos = append(protos, r.Protos...)
	}
	slices.Sort(protos)
	total := 0
	for _, p := range slices.Compact(protos) {
		for _, l := range pl.cut(p, at, end) {
			total += len(l.rules)
			leaves = append(leaves, PolicyLeaf{Proto: p, Ports: l.ports, Parts: pl.blocks(l.rules)})
		}
	}
	if total > planCopy*(end-at)+planRun {
		return nil, nil, false
	}
	return leaves, wide, true
}

// span is a port range with all rules that apply to any port in it.
type span struct {
	ports PortRange
	rules []int // sorted
}

// edge is the start or end of a rule's port range.
type edge struct {
	port, rule int
	begins     bool
}

// cut divides the ports that the rules of a protocol apply to into spans.
func (pl *planner) cut(proto uint8, at, end int) []span {
	edges, general := pl.edges(proto, at, end)
	var out []span
	active := map[int]int{}
	for i := 0; i < len(edges); {
		port := edges[i].port
		for ; i < len(edges) && edges[i].port == port; i++ {
			if e := edges[i]; e.begins {
				active[e.rule]++
			} else if active[e.rule]--; active[e.rule] == 0 {
				delete(active, e.rule)
			}
		}
		if len(active) == 0 {
			continue
		}
		ports := PortRange{uint16(port), uint16(edges[i].port - 1)} // an active rule always has a later edge
		out = join(out, span{ports, slices.Sorted(maps.Keys(active))})
	}
	for i := range out {
		out[i].rules = merged(out[i].rules, general)
	}
	return out
}

// edges returns the edges of a protocol sorted by port, and the rules for all protocols.
func (pl *planner) edges(proto uint8, at, end int) (edges []edge, general []int) {
	for i := at; i < end; i++ {
		r := &pl.policy.Rules[i]
		switch {
		case len(r.Protos) == 0:
			general = append(general, i)
		case !slices.Contains(r.Protos, proto):
		case !HasPorts(proto):
			edges = append(edges, edge{0, i, true}, edge{1, i, false})
		case len(r.Ports) == 0:
			edges = append(edges, edge{0, i, true}, edge{1 << 16, i, false})
		default:
			for _, p := range r.Ports {
				edges = append(edges, edge{int(p.First), i, true}, edge{int(p.Last) + 1, i, false})
			}
		}
	}
	slices.SortStableFunc(edges, func(a, b edge) int { return cmp.Compare(a.port, b.port) })
	return edges, general
}

// join appends a span, or merges it into the last one together with the ports in between. A hash of the port chooses most boundaries, so
// that a change to one rule affects few spans.
func join(list []span, one span) []span {
	if n := len(list); n > 0 {
		last := &list[n-1]
		all := merged(last.rules, one.rules)
		full := len(last.rules) >= planLeaf && scatter([]byte{byte(one.ports.First >> 8), byte(one.ports.First)})%planLeaf == 0
		if !full && len(all) <= planRun {
			last.ports.Last, last.rules = one.ports.Last, all
			return list
		}
	}
	return append(list, one)
}

// merged returns the sorted union of two lists.
func merged(a, b []int) []int {
	out := slices.Concat(a, b)
	slices.Sort(out)
	return slices.Compact(out)
}

// scatter hashes b. It drops the low bits, which FNV's last step mixes poorly.
func scatter(b []byte) uint32 {
	h := fnv.New32a()
	_, _ = h.Write(b) // a hash.Hash never fails
	return h.Sum32() >> 8
}

// blocks divides a list of rules into parts, each with the sides that its rules apply to.
func (pl *planner) blocks(list []int) []PolicyPart {
	if len(list) == 0 {
		return nil
	}
	if len(list) <= planRun {
		return []PolicyPart{{From: NoSide, To: NoSide, Rules: list}}
	}
	size := 16
	for size*size < len(list) {
		size *= 2
	}
	var out []PolicyPart
	for len(list) > 0 {
		n := 1
		for n < len(list) && n < 2*size && (n < size/2 || scatter([]byte(pl.policy.Rules[list[n]].Text))%uint32(size/2) != 0) {
			n++
		}
		part := PolicyPart{Rules: list[:n:n]}
		part.From = pl.union(part.Rules, func(r *PolicyRule) int { return r.From })
		part.To = pl.union(part.Rules, func(r *PolicyRule) int { return r.To })
		if k := len(out) - 1; part.From == NoSide && part.To == NoSide && k >= 0 && out[k].From == NoSide && out[k].To == NoSide {
			out[k].Rules = append(out[k].Rules, part.Rules...)
		} else {
			out = append(out, part)
		}
		list = list[n:]
	}
	return out
}

// union returns a side that covers the sources or destinations of the rules. It returns NoSide if that would exclude too few addresses or
// exceed the budget.
func (pl *planner) union(rules []int, of func(*PolicyRule) int) int {
	var sides []int
	for _, i := range rules {
		s := of(&pl.policy.Rules[i])
		if pl.policy.Sides[s].Any {
			return NoSide
		}
		sides = append(sides, s)
	}
	slices.Sort(sides)
	sides = slices.Compact(sides)
	if len(sides) == 1 {
		return sides[0]
	}
	var key []byte
	count := 0
	for _, s := range sides {
		key = append(key, byte(s>>16), byte(s>>8), byte(s))
		if s < len(pl.policy.Members) {
			count += len(pl.policy.Members[s])
		}
	}
	if n, ok := pl.known[string(key)]; ok {
		return n
	}
	if count > pl.members/2 || count > pl.spare {
		return NoSide
	}
	pl.spare -= count
	n := len(pl.policy.Sides) + len(pl.plan.Unions)
	pl.plan.Unions = append(pl.plan.Unions, sides)
	pl.known[string(key)] = n
	return n
}
