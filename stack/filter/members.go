package filter

import (
	"maps"
	mathbits "math/bits"
	"net/netip"
	"slices"
	"strings"
)

// Endpoint is a container, a host or a WireGuard client with addresses. It must not be modified after Put.
type Endpoint struct {
	ID       string
	Peer     string // peer name of its host
	Nickname string // nickname of its host
	Names    []string
	Labels   map[string]string
	Addrs    []netip.Addr
	Host     bool   // the endpoint is the host itself
	Client   string // the name of a WireGuard client, in lower case; "" for containers and hosts
	Workload string // of a pod, as NAMESPACE/NAME; no criterion matches it
	// Containers describes those that share the endpoint's namespace, if there are several. Names has all their names, and Labels one value
	// for each of their keys. A criterion matches the other values too.
	Containers []Container
	// Stopped describes the containers that may start in the namespace without notice. Only deny rules match them.
	Stopped []Container

	claim Claim // for LabelFrom; set by Put
}

// UnknownLabel marks an endpoint of which weave does not know all names, or all labels, yet. Its value contains UnknownNames, UnknownLabels
// or both. Deny rules apply to such an endpoint if they may turn out to match it, and allow rules only if they do match.
const UnknownLabel, UnknownNames, UnknownLabels = "weave.unknown", "names", "labels"

// Doubted returns a copy of labels that also marks names or labels as unknown.
func Doubted(labels map[string]string, unknown ...string) map[string]string {
	out := make(map[string]string, len(labels)+1)
	maps.Copy(out, labels)
	all := append(strings.Fields(labels[UnknownLabel]), unknown...)
	slices.Sort(all)
	out[UnknownLabel] = strings.Join(slices.Compact(all), " ")
	return out
}

// Change is the addition of an address to an operand, or its removal.
type Change struct {
	Operand int
	Addr    netip.Addr
	Added   bool
}

// Members tracks the known addresses of a policy's operands and groups. It is not safe for concurrent use.
type Members struct {
	doc    *Document
	byID   map[string]*member
	byAddr map[netip.Addr]*holders
	index  map[string][]termOf // terms by a property that they require; see termKeys
	others []termOf            // terms without such a property

	disputes map[string][]Dispute // by the endpoint's ID
	stopped  map[string][]Dispute // likewise; see Stopped
}

// termOf is a term with the side that it belongs to.
type termOf struct {
	side int
	*Term
}

// member is an endpoint with the sides that each of its addresses is in.
type member struct {
	Endpoint
	in []bits // by index of Addrs
}

// holders lists the endpoints with one address. There are several while the address moves.
type holders struct {
	list []*member
	in   bits // the union of their sides
}

// bits is a bit set. In a set of sides, the operands come first and the groups follow; such a set is immutable once built.
type bits []uint64

func (b bits) has(i int) bool { return i/64 < len(b) && b[i/64]>>(i%64)&1 == 1 }

// NewMembers returns the members of a policy, with no endpoints yet.
func NewMembers(d *Document) *Members {
	m := &Members{
		doc: d, byID: map[string]*member{}, byAddr: map[netip.Addr]*holders{}, index: map[string][]termOf{},
		disputes: map[string][]Dispute{}, stopped: map[string][]Dispute{},
	}
	for i := range d.Operands {
		m.enter(i, d.Operands[i].Terms)
	}
	for g := range d.Groups {
		m.enter(len(d.Operands)+g, d.Groups[g].Terms)
	}
	return m
}

// enter indexes the terms of a side.
func (m *Members) enter(side int, terms []Term) {
	for t := range terms {
		one := termOf{side, &terms[t]}
		keys := termKeys(one.Term)
		for _, k := range keys {
			m.index[k] = append(m.index[k], one)
		}
		if len(keys) == 0 && !one.OnlySubnets() {
			m.others = append(m.others, one)
		}
	}
}

// sides returns the number of operands and groups.
func (m *Members) sides() int { return len(m.doc.Operands) + len(m.doc.Groups) }

// termKeys returns index keys, of which every endpoint that matches the term has at least one. It returns nil if there are no such keys.
func termKeys(t *Term) []string {
	plain := func(list []string, prefix string) (out []string) {
		for _, s := range list {
			if strings.ContainsAny(s, "*?") {
				return nil
			}
			out = append(out, prefix+s)
		}
		return out
	}
	if t.claim.Value != "" {
		return []string{"claim " + t.claim.Service}
	}
	if keys := plain(t.Names, "name "); keys != nil {
		return keys
	}
	if keys := plain(t.Clients, "client "); keys != nil {
		return keys
	}
	for _, l := range t.Labels {
		if keys := plain([]string{l.Value}, "label "+l.Key+"="); keys != nil {
			return keys
		}
	}
	for _, list := range t.Either {
		var texts []string
		for _, l := range list {
			texts = append(texts, l.Key+"="+l.Value)
		}
		if keys := plain(texts, "label "); keys != nil {
			return keys
		}
	}
	return plain(t.Peers, "peer ")
}

// candidates returns the terms that may match an endpoint, possibly with duplicates.
func (m *Members) candidates(e *Endpoint) []termOf {
	out := slices.Concat(m.others, m.index["claim "+e.claim.Service])
	if unknown := e.Labels[UnknownLabel]; unknown != "" {
		out = append(out, m.doubtful(e, unknown)...)
	}
	for _, n := range slices.Concat(e.Names, e.composeServices()) {
		out = append(out, m.index["name "+n]...)
	}
	if e.Client != "" {
		out = append(out, m.index["client "+e.Client]...)
	}
	for k, v := range e.Labels {
		out = append(out, m.index["label "+k+"="+v]...)
	}
	for _, c := range e.Containers {
		for k, v := range c.Labels {
			out = append(out, m.index["label "+k+"="+v]...)
		}
	}
	return append(append(out, m.index["peer "+e.Peer]...), m.index["peer "+e.Nickname]...)
}

// doubtful returns the terms of deny rules without the criteria that are unknown of an endpoint.
func (m *Members) doubtful(e *Endpoint, unknown string) (out []termOf) {
	for i, o := range m.doc.Operands {
		for _, t := range o.Terms {
			if !o.Denies || t.OnlySubnets() {
				continue
			}
			if strings.Contains(unknown, UnknownNames) {
				t.Names = nil
			}
			if strings.Contains(unknown, UnknownLabels) {
				t.Labels = slices.DeleteFunc(slices.Clone(t.Labels), func(l Label) bool {
					_, known := e.Labels[l.Key]
					return (!known || len(e.Containers) > 0) && l.Key != HostLabel // another container may have another value
				})
			}
			out = append(out, termOf{i, &t})
		}
	}
	return out
}

// Put adds or updates an endpoint and returns the resulting changes.
func (m *Members) Put(e Endpoint) []Change {
	n := &member{Endpoint: e}
	if m.doc.Claimed > 0 {
		n.claim = e.Claim(LabelFrom)
		if n.claim.Value == "" && e.Unlabelled() {
			n.claim = unknownClaim
		}
	}
	candidates := m.candidates(&n.Endpoint)
	for _, a := range e.Addrs {
		n.in = append(n.in, m.within(&n.Endpoint, candidates, a))
	}
	m.settle(n)
	was := m.byID[e.ID]
	m.byID[e.ID] = n
	return m.replace(was, n)
}

// Remove removes an endpoint and returns the resulting changes.
func (m *Members) Remove(id string) []Change {
	was := m.byID[id]
	delete(m.byID, id)
	delete(m.disputes, id)
	delete(m.stopped, id)
	return m.replace(was, nil)
}

// within returns the sides that contain an endpoint with address a. Plain subnets are left to Operand.Nets.
func (m *Members) within(e *Endpoint, candidates []termOf, a netip.Addr) bits {
	var b bits
	for _, t := range candidates {
		if !b.has(t.side) && t.Matches(e, a) {
			if b == nil {
				b = make(bits, (m.sides()+63)/64)
			}
			b.set(t.side)
		}
	}
	return b
}

// replace replaces one state of an endpoint with another and returns the changes. Either may be nil.
func (m *Members) replace(was, now *member) []Change {
	var touched []netip.Addr
	if was != nil {
		for _, a := range was.Addrs {
			touched = append(touched, a)
			if h := m.byAddr[a]; h != nil {
				h.list = slices.DeleteFunc(h.list, func(x *member) bool { return x == was })
			}
		}
	}
	if now != nil {
		for _, a := range now.Addrs {
			if !slices.Contains(touched, a) {
				touched = append(touched, a)
			}
			if m.byAddr[a] == nil {
				m.byAddr[a] = &holders{}
			}
			if h := m.byAddr[a]; !slices.Contains(h.list, now) {
				h.list = append(h.list, now)
			}
		}
	}
	var out []Change
	for _, a := range touched {
		out = m.refresh(a, out)
	}
	return out
}

// refresh recomputes the sides of an address and appends the changes to out.
func (m *Members) refresh(a netip.Addr, out []Change) []Change {
	h := m.byAddr[a]
	if h == nil {
		return out
	}
	next := make(bits, (m.sides()+63)/64)
	for _, x := range h.list {
		if i := slices.Index(x.Addrs, a); i >= 0 {
			for w, v := range x.in[i] {
				next[w] |= v
			}
		}
	}
	for w := range next {
		var had uint64
		if w < len(h.in) {
			had = h.in[w]
		}
		for changed := had ^ next[w]; changed != 0; changed &= changed - 1 {
			if i := 64*w + mathbits.TrailingZeros64(changed); i < len(m.doc.Operands) {
				out = append(out, Change{i, a, next.has(i)})
			}
		}
	}
	if h.in = next; len(h.list) == 0 {
		delete(m.byAddr, a)
	}
	return out
}

// Matches reports whether an endpoint with address a meets all criteria of the term.
func (t *Term) Matches(e *Endpoint, a netip.Addr) bool {
	if t.hosts && !e.Host || t.labelled && e.Unlabelled() || t.claim.Value != "" && t.claim != e.claim {
		return false
	}
	if len(t.Names) > 0 && !anyGlob(t.Names, e.Names...) && !anyGlob(t.Names, e.composeServices()...) {
		return false
	}
	if len(t.Clients) > 0 && !anyGlob(t.Clients, e.Client) {
		return false
	}
	if e.Client != "" && len(t.Peers)+len(t.Labels) > 0 { // a client belongs to no host, and has no labels
		return false
	}
	if len(t.Peers) > 0 && !anyGlob(t.Peers, e.Peer, e.Nickname) {
		return false
	}
	for _, l := range t.Labels {
		if !l.of(e) {
			return false
		}
	}
	for _, list := range t.Either {
		if !slices.ContainsFunc(list, func(l Label) bool { return l.of(e) }) {
			return false
		}
	}
	if slices.ContainsFunc(t.Without, func(l Label) bool { return l.of(e) }) {
		return false
	}
	return len(t.Subnets) == 0 || contains(t.Subnets, a)
}

// of reports whether an endpoint, or one of its containers, has the label.
func (l Label) of(e *Endpoint) bool {
	return l.in(e.Labels) || slices.ContainsFunc(e.Containers, func(c Container) bool { return l.in(c.Labels) })
}

func (l Label) in(labels map[string]string) bool {
	v, there := labels[l.Key]
	return there && glob(l.Value, v)
}

func contains(nets []netip.Prefix, a netip.Addr) bool {
	for _, s := range nets {
		if s.Contains(a) {
			return true
		}
	}
	return false
}

func anyGlob(patterns []string, texts ...string) bool {
	for _, p := range patterns {
		for _, t := range texts {
			if t != "" && glob(p, t) {
				return true
			}
		}
	}
	return false
}

// glob reports whether pattern matches all of text: * matches any bytes and ? one byte. Backtracking to the latest * is sufficient.
func glob(pattern, text string) bool {
	p, t, star, mark := 0, 0, -1, 0
	for t < len(text) {
		switch {
		case p < len(pattern) && pattern[p] == '*':
			star, mark = p, t
			p++
		case p < len(pattern) && (pattern[p] == '?' || pattern[p] == text[t]):
			p++
			t++
		case star >= 0:
			mark++
			p, t = star+1, mark
		default:
			return false
		}
	}
	for p < len(pattern) && pattern[p] == '*' {
		p++
	}
	return p == len(pattern)
}

// All returns the known addresses of each operand.
func (m *Members) All() [][]netip.Addr {
	out := make([][]netip.Addr, len(m.doc.Operands))
	for a, h := range m.byAddr {
		for w, set := range h.in {
			for ; set != 0; set &= set - 1 {
				if i := 64*w + mathbits.TrailingZeros64(set); i < len(out) {
					out[i] = append(out[i], a)
				}
			}
		}
	}
	return out
}
