package filter

import (
	"net/netip"
	"slices"
	"strings"
)

// maxComparisons bounds the search for shadowed rules, in pairs of terms.
const maxComparisons = 1 << 22

// doubtShadowed warns of each rule whose connections an earlier rule matches all. It goes by the text alone, so the result holds whichever
// endpoints there are.
func (p *parser) doubtShadowed() {
	d := &p.doc
	c := coverage{doc: d, budget: maxComparisons}
	for j := range d.Rules {
		later := &d.Rules[j]
		for i := range d.Rules[:j] {
			earlier := &d.Rules[i]
			if !earlier.coversService(later) || !c.covers(earlier.From, later.From) || !c.covers(earlier.To, later.To) {
				continue
			}
			remedy := "the first match decides, so put the exception first"
			if earlier.Action == later.Action {
				remedy = "it can be removed"
			}
			p.line = later.Line
			p.doubt("'%s' is shadowed by line %d, '%s'; %s", d.RuleText(j), earlier.Line, d.RuleText(i), remedy)
			break
		}
	}
}

// coversService reports whether the rule has all protocols and ports of another.
func (r *Rule) coversService(other *Rule) bool {
	if len(r.Protos) > 0 && !every(other.Protos, r.Has) {
		return false
	}
	return len(r.Ports) == 0 || every(other.Ports, r.hasPorts)
}

// hasPorts reports whether the rule's ranges together contain a range.
func (r *Rule) hasPorts(want Ports) bool {
	for {
		i := slices.IndexFunc(r.Ports, func(p Ports) bool { return p.First <= want.First && want.First <= p.Last })
		if i < 0 || r.Ports[i].Last >= want.Last {
			return i >= 0
		}
		want.First = r.Ports[i].Last + 1
	}
}

// coverage compares the operands of a document.
type coverage struct {
	doc    *Document
	budget int // the pairs of terms that may still be compared
}

// covers reports whether one operand surely contains another.
func (c *coverage) covers(outer, inner int) bool {
	a := &c.doc.Operands[outer]
	b := &c.doc.Operands[inner]
	if a.Any || a.Text == b.Text {
		return true
	}
	for i := range b.Terms {
		if !c.coversTerm(a, &b.Terms[i]) {
			return false
		}
	}
	return !b.Any
}

// coversTerm reports whether an operand surely contains what a term matches. Different terms of the operand may have its names or subnets.
func (c *coverage) coversTerm(o *Operand, t *Term) bool {
	if c.budget <= 0 {
		return false
	}
	c.budget -= len(o.Terms)
	for i := range o.Terms {
		if o.Terms[i].covers(t) {
			return true
		}
	}
	if len(t.Names) > 1 {
		return every(t.Names, func(name string) bool {
			part := *t
			part.Names = []string{name}
			return c.coversTerm(o, &part)
		})
	}
	return len(t.Subnets) > 1 && every(t.Subnets, func(s netip.Prefix) bool {
		part := *t
		part.Subnets = []netip.Prefix{s}
		return c.coversTerm(o, &part)
	})
}

// covers reports whether each criterion of a parsed term follows from those of another.
func (t *Term) covers(other *Term) bool {
	if !coversGlobs(t.Names, other.Names) || !coversGlobs(t.Peers, other.Peers) || !coversGlobs(t.Clients, other.Clients) {
		return false
	}
	for _, l := range t.Labels {
		if !slices.ContainsFunc(other.Labels, func(has Label) bool { return has.Key == l.Key && coversGlob(l.Value, has.Value) }) {
			return false
		}
	}
	return len(t.Subnets) == 0 || every(other.Subnets, func(s netip.Prefix) bool {
		return slices.ContainsFunc(t.Subnets, func(outer netip.Prefix) bool { return outer.Bits() <= s.Bits() && outer.Overlaps(s) })
	})
}

// coversGlobs reports whether one criterion matches all that another does. One without values matches everything.
func coversGlobs(outer, inner []string) bool {
	return len(outer) == 0 || every(inner, func(pattern string) bool {
		return slices.ContainsFunc(outer, func(o string) bool { return coversGlob(o, pattern) })
	})
}

// coversGlob reports whether one pattern surely matches all that another does. A ? cannot stand for a *.
func coversGlob(outer, inner string) bool {
	if strings.Contains(outer, "?") && strings.Contains(inner, "*") {
		return outer == inner
	}
	return glob(outer, inner)
}

// every reports whether a list has elements, and each of them passes a test.
func every[T any](list []T, test func(T) bool) bool {
	for _, v := range list {
		if !test(v) {
			return false
		}
	}
	return len(list) > 0
}
