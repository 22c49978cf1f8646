package filter

import (
	mathbits "math/bits"
	"net/netip"
)

// Verdict is a policy's decision on the first packet of a flow, with the deciding rule and the groups of both addresses.
type Verdict struct {
	Action   Action
	Rule     int // index into Document.Rules; -1 for the default
	Claim    int // the index of the label's rule that allows it, or -1
	From, To []string
}

// Explain returns the verdict for the first packet of a flow. If proto is 0, rules that name protocols do not match.
func (m *Members) Explain(from, to netip.Addr, proto uint8, port uint16) Verdict {
	v := m.Decide(from, to, proto, port)
	v.From, v.To = m.groupsOf(from), m.groupsOf(to)
	return v
}

// Decide is like Explain, without the groups.
func (m *Members) Decide(from, to netip.Addr, proto uint8, port uint16) Verdict {
	v := Verdict{Action: m.doc.Default, Rule: -1, Claim: -1}
	for i := 0; i < len(m.doc.Rules); i++ {
		r := &m.doc.Rules[i]
		if !r.Has(proto) || !r.HasPort(port) || !m.inside(r.From, from) || !m.inside(r.To, to) {
			continue
		}
		if i < m.doc.Claimed && r.Action == Allow {
			v.Claim, i = i, m.doc.Claimed-1
			continue
		}
		v.Action, v.Rule = r.Action, i
		return v
	}
	return v
}

func (m *Members) inside(operand int, a netip.Addr) bool {
	o := &m.doc.Operands[operand]
	if o.Any || contains(o.Nets(), a) {
		return true
	}
	h := m.byAddr[a]
	return h != nil && h.in.has(operand)
}

// groupsOf returns the groups that contain an address, including those that no rule uses.
func (m *Members) groupsOf(a netip.Addr) []string {
	var out []string
	h := m.byAddr[a]
	for g := range m.doc.Groups {
		if h != nil && h.in.has(len(m.doc.Operands)+g) || contains(m.doc.Groups[g].nets(), a) {
			out = append(out, m.doc.Groups[g].Name)
		}
	}
	return out
}

// Sizes returns the number of known addresses in each group, without IPv6's link-local ones.
func (m *Members) Sizes() []int {
	out := make([]int, len(m.doc.Groups))
	nets := map[int][]netip.Prefix{} // by group, for groups with subnets
	for g := range out {
		if list := m.doc.Groups[g].nets(); len(list) > 0 {
			nets[g] = list
		}
	}
	first := len(m.doc.Operands)
	for a, h := range m.byAddr {
		if a.Is6() && a.IsLinkLocalUnicast() {
			continue
		}
		for w, set := range h.in {
			for ; set != 0; set &= set - 1 {
				if g := 64*w + mathbits.TrailingZeros64(set) - first; g >= 0 {
					out[g]++
				}
			}
		}
		for g, list := range nets {
			if !h.in.has(first+g) && contains(list, a) {
				out[g]++
			}
		}
	}
	return out
}

// nets returns the subnets that the group contains entirely.
func (g *Group) nets() []netip.Prefix { return Operand{Terms: g.Terms}.Nets() }
