package filter

import (
	"maps"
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
}

// Disputes returns the first dispute of each endpoint that has one, by the endpoint's ID.
func (m *Members) Disputes() map[string]Dispute { return maps.Clone(m.disputes) }

// settle takes an endpoint out of the operands that are in dispute.
func (m *Members) settle(n *member) {
	delete(m.disputes, n.ID)
	if len(n.Containers) < 2 {
		return
	}
	for i, a := range n.Addrs {
		for _, d := range m.disputesAt(n, a, n.in[i]) {
			n.in[i][d.Operand/64] &^= 1 << (d.Operand % 64)
			if _, noted := m.disputes[n.ID]; !noted {
				m.disputes[n.ID] = d
			}
		}
	}
}

// disputesAt returns the disputes over an endpoint's address a, which is in some sides.
func (m *Members) disputesAt(n *member, a netip.Addr, in bits) (all []Dispute) {
	var each []bits
	var pod bits
	for _, c := range n.Containers {
		alone := Endpoint{Peer: n.Peer, Nickname: n.Nickname, Names: c.Names, Labels: c.Labels}
		each = append(each, m.within(&alone, m.candidates(&alone), a))
		if c.Pod {
			pod = each[len(each)-1]
		}
	}
	selects := func(operand int) bool { // by the endpoint's names and labels, and not by its address
		return in.has(operand) && !contains(m.doc.Operands[operand].Nets(), a)
	}
	for _, side := range []func(*Rule) int{func(r *Rule) int { return r.From }, func(r *Rule) int { return r.To }} {
		var allows []int
		for j := range m.doc.Rules {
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
