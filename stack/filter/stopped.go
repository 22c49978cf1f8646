package filter

import (
	"net/netip"
	"slices"
)

// withStopped returns the sides of an endpoint's address, given those of its running containers. Each stopped container adds the denials
// that it would bring if it started, and no allowance.
func (m *Members) withStopped(n *member, a netip.Addr, running bits) bits {
	containers := slices.Clip(n.Containers)
	if len(containers) == 0 {
		containers = []Container{{Names: n.Names, Labels: n.Labels}}
	}
	in := make(bits, (m.sides()+63)/64)
	in.add(running)
	for _, c := range n.Stopped {
		own := m.sidesOf(n, c, a)
		var added []int
		for i := range m.doc.Operands {
			if m.doc.Operands[i].Denies && own.has(i) && !running.has(i) {
				added = append(added, i)
			}
		}
		if len(added) == 0 {
			continue
		}
		name := (&Endpoint{Names: c.Names}).name()
		started := make(bits, len(in))
		started.add(running)
		for _, i := range added {
			if !in.has(i) {
				first := slices.IndexFunc(m.doc.Rules, func(r Rule) bool { return r.From == i || r.To == i })
				m.stopped[n.ID] = append(m.stopped[n.ID], Dispute{Name: n.name(), Allow: -1, Deny: first, Operand: i, Stopped: name})
			}
			in.set(i)
			started.set(i)
		}
		disputes := m.disputesAt(n, append(containers, c), a, started)
		for i := range disputes {
			disputes[i].Stopped = name
		}
		m.concede(n, in, disputes)
	}
	return in
}

// Stopped returns the operands of deny rules that endpoints are in only for their stopped containers, by the endpoint's ID. Each is a Dispute
// without an allow rule. The caller must not change the result, which is valid until the next Put or Remove.
func (m *Members) Stopped() map[string][]Dispute { return m.stopped }
