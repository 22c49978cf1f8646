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
	if n.stopped == nil {
		n.stopped = map[int]string{}
	}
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
			in.set(i)
			started.set(i)
			n.stopped[i] = name
		}
		disputes := m.disputesAt(n, append(containers, c), a, started)
		for i := range disputes {
			disputes[i].Stopped = name
		}
		m.concede(n, in, disputes)
	}
	return in
}

// Stopped returns the name of a stopped container if an endpoint is in an operand only for such containers, and otherwise "".
func (m *Members) Stopped(id string, operand int) string {
	if n := m.byID[id]; n != nil {
		return n.stopped[operand]
	}
	return ""
}
