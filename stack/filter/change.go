package filter

import (
	"net/netip"
	"slices"
	"strings"
)

// Statements returns the statements of a policy in their order, without comments and with single spaces.
func Statements(text string) (list []string) {
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		if words := strings.Fields(line); len(words) > 0 {
			list = append(list, strings.Join(words, " "))
		}
	}
	return list
}

// Diff returns the statements that only the first of two policies has, and those that only the second has. It also reports whether their
// common rules have another order.
func Diff(before, after string) (removed, added []string, reordered bool) {
	old := Statements(before)
	now := Statements(after)
	removed, oldRules := subtract(old, now)
	added, newRules := subtract(now, old)
	return removed, added, !slices.Equal(oldRules, newRules)
}

// subtract returns the statements that others lacks, and the rules that it has too. A repeated statement counts at its first place.
func subtract(statements, others []string) (missing, commonRules []string) {
	common := map[string]bool{}
	for _, s := range others {
		common[s] = true
	}
	seen := map[string]bool{}
	for _, s := range statements {
		switch {
		case seen[s]:
		case !common[s]:
			missing = append(missing, s)
		case strings.HasPrefix(s, "allow ") || strings.HasPrefix(s, "deny "):
			commonRules = append(commonRules, s)
		}
		seen[s] = true
	}
	return missing, commonRules
}

// Connects reports whether the policy may allow a connection from an address to one of peers or, with inbound, from one of them to it. Rules
// for ICMP alone do not count, and an allow rule for a subnet needs no peer there. Only deny rules without protocols exclude a peer, so
// true is no promise.
func (m *Members) Connects(a netip.Addr, peers []netip.Addr, inbound bool) bool {
	peers = slices.DeleteFunc(slices.Clone(peers), func(p netip.Addr) bool { return p == a || p.Is4() != a.Is4() })
	for _, r := range m.doc.Rules {
		near := r.From
		far := r.To
		if inbound {
			near, far = far, near
		}
		matches := func(p netip.Addr) bool { return m.inside(far, p) }
		switch {
		case !m.inside(near, a) || slices.Equal(r.Protos, []uint8{protoICMP}):
		case r.Action == Allow:
			if len(m.doc.Operands[far].Nets()) > 0 || slices.ContainsFunc(peers, matches) {
				return true
			}
		case len(r.Protos) > 0:
		case m.doc.Operands[far].Any:
			return false
		default:
			peers = slices.DeleteFunc(peers, matches)
		}
	}
	return m.doc.Default == Allow && len(peers) > 0
}
