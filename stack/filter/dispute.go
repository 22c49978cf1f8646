package filter

import (
	"cmp"
	"net/netip"
	"slices"
)

// A Container is one of several containers of an Endpoint.
type Container struct {
	Names  []string
	Labels map[string]string
	Pod    bool // it stands for the pod, so a deny rule that matches it matches all
}

// A Dispute is an allow rule that matches one of an endpoint's containers, and a later deny rule that matches another. Their packets cannot
// be told apart, so the deny holds: the endpoint is left out of the allow rule's operand.
//
// There is no dispute if one container matches both rules, or if the deny rule matches all. The allow rule is then an exception to it.
type Dispute struct {
	Name        string // of the endpoint
	Allow, Deny int    // indexes into Document.Rules
	Operand     int    // which the endpoint is left out of
	Stopped     string // the name of the container that the deny rule matches, if that is stopped
}

// Disputes returns the first dispute of each endpoint that has one, by the endpoint's ID.
func (m *Members) Disputes() map[string]Dispute {
	first := map[string]Dispute{}
	for id, all := range m.disputes {
		first[id] = all[0]
	}
	return first
}

// DisputeOver returns a dispute without which an allow rule would decide a flow.
func (m *Members) DisputeOver(from, to netip.Addr, proto uint8, port uint16) (Dispute, bool) {
	for i := m.doc.Claimed; i < len(m.doc.Rules); i++ {
		r := &m.doc.Rules[i]
		if !r.Has(proto) || !r.HasPort(port) {
			continue
		}
		source, lostSource := m.lost(r.From, from)
		destination, lostDestination := m.lost(r.To, to)
		if (lostSource || m.inside(r.From, from)) && (lostDestination || m.inside(r.To, to)) {
			return cmp.Or(source, destination), lostSource || lostDestination
		}
	}
	return Dispute{}, false
}

// lost returns the dispute that keeps an address out of an operand.
func (m *Members) lost(operand int, a netip.Addr) (Dispute, bool) {
	h := m.byAddr[a]
	if h == nil || m.inside(operand, a) {
		return Dispute{}, false
	}
	for _, n := range h.list {
		for _, d := range m.disputes[n.ID] {
			if d.Operand == operand {
				return d, true
			}
		}
	}
	return Dispute{}, false
}

// settle takes an endpoint out of the operands that are in dispute, and adds the denials of its stopped containers.
func (m *Members) settle(n *member) {
	delete(m.disputes, n.ID)
	delete(m.stopped, n.ID)
	for i, a := range n.Addrs {
		if len(n.Containers) > 1 {
			m.concede(n, n.in[i], m.disputesAt(n, n.Containers, a, n.in[i]))
		}
		if len(n.Stopped) > 0 {
			n.in[i] = m.withStopped(n, a, n.in[i])
		}
	}
}

// concede removes the operands of an endpoint's disputes from the sides of one of its addresses.
func (m *Members) concede(n *member, in bits, disputes []Dispute) {
	for _, d := range disputes {
		if in.has(d.Operand) {
			in[d.Operand/64] &^= 1 << (d.Operand % 64)
			m.disputes[n.ID] = append(m.disputes[n.ID], d)
		}
	}
}

// sidesOf returns the sides that would contain one container of an endpoint, if it had the address a to itself.
func (m *Members) sidesOf(n *member, c Container, a netip.Addr) bits {
	alone := Endpoint{Peer: n.Peer, Nickname: n.Nickname, Names: c.Names, Labels: c.Labels}
	return m.within(&alone, m.candidates(&alone), a)
}

// disputesAt returns the disputes among some containers over an endpoint's address a, which is in some sides.
func (m *Members) disputesAt(n *member, containers []Container, a netip.Addr, in bits) (all []Dispute) {
	var each []bits
	var pod bits
	for _, c := range containers {
		each = append(each, m.sidesOf(n, c, a))
		if c.Pod {
			pod = each[len(each)-1]
		}
	}
	selects := func(operand int) bool { // by the endpoint's names and labels, and not by its address
		return in.has(operand) && !contains(m.doc.Operands[operand].Nets(), a)
	}
	for _, side := range []func(*Rule) int{func(r *Rule) int { return r.From }, func(r *Rule) int { return r.To }} {
		var allows []int
		for j := m.doc.Claimed; j < len(m.doc.Rules); j++ {
			r := &m.doc.Rules[j]
			switch operand := side(r); {
			case !selects(operand):
			case r.Action == Allow:
				allows = append(allows, j)
			case !pod.has(operand) && slices.ContainsFunc(each, func(b bits) bool { return !b.has(operand) }):
				for _, i := range allows {
					allowed := side(&m.doc.Rules[i])
					both := slices.ContainsFunc(each, func(b bits) bool { return b.has(allowed) && b.has(operand) })
					if !both && r.sharesService(&m.doc.Rules[i]) {
						all = append(all, Dispute{Name: n.name(), Allow: i, Deny: j, Operand: allowed})
					}
				}
			}
		}
	}
	return all
}

// name returns the endpoint's first name, or else its ID.
func (e *Endpoint) name() string {
	if len(e.Names) == 0 {
		return e.ID
	}
	return e.Names[0]
}

// sharesService reports whether two rules have a protocol and a port in common.
func (r *Rule) sharesService(other *Rule) bool {
	if len(r.Protos) > 0 && !slices.ContainsFunc(r.Protos, other.Has) {
		return false
	}
	return len(r.Ports) == 0 || len(other.Ports) == 0 || slices.ContainsFunc(r.Ports, func(p Ports) bool {
		return slices.ContainsFunc(other.Ports, func(q Ports) bool { return p.First <= q.Last && q.First <= p.Last })
	})
}
