package policies

import (
	"maps"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/filter"
)

// testClaim amends a verdict by the label of a destination on another host.
func (l *Enforcer) testClaim(v *api.PolicyVerdict, from, to end, proto uint8, port uint16) {
	c, claimed := l.claims.holders[to.holder]
	if !claimed || !l.remote(to.holder) {
		return
	}
	doc := (*filter.Document)(nil).WithClaims([]filter.Claim{c}).WithSites(l.sites)
	m := filter.NewMembers(doc.WithAllowed(doc.Allowed(l.allowedHolders())))
	for _, e := range []end{from, to} {
		m.Put(l.Table.ForFilter(e.holder, l.Table.Get(e.holder)))
	}
	noteLabel(v, doc, m.Decide(from.addr, to.addr, proto, port))
}

// noteLabel adds the label's rule to a verdict, if one has matched.
func noteLabel(v *api.PolicyVerdict, doc *filter.Document, verdict filter.Verdict) {
	switch {
	case verdict.Claim >= 0:
		v.Label = doc.RuleText(verdict.Claim)
	case verdict.Rule >= 0 && verdict.Rule < doc.Claimed:
		v.DenyByLabel(doc.RuleText(verdict.Rule))
	}
}

// testOutside amends a verdict if its destination is outside the source's networks. The label holds for any source. The policy's verdict
// stands unless the source is an engine's container, which has a way out of its own.
func (l *Enforcer) testOutside(v *api.PolicyVerdict, from, to end, proto uint8, port uint16) {
	known := l.Table.Get(from.holder)
	var own []netip.Prefix
	for _, e := range l.ends(from.holder) {
		if e.link != nil {
			own = append(own, netip.PrefixFrom(e.addr, int(e.link.Bits)))
		}
	}
	holds := func(p netip.Prefix) bool { return p.Contains(to.addr) }
	if len(own) == 0 || slices.ContainsFunc(own, holds) || !to.addr.IsGlobalUnicast() && !(to.addr.Is4() && to.addr.IsLinkLocalUnicast()) {
		return
	}
	_, pod := api.PodOf(known.Labels, nil)
	routed := slices.ContainsFunc(slices.Concat(slices.Collect(maps.Values(l.sites))...), holds)
	if runtime.IsEngineID(from.holder.ID) && !pod && !routed && to.holder == (members.Key{}) {
		*v = api.PolicyVerdict{Allowed: true, Outside: true, NoPolicy: v.NoPolicy, From: v.From, To: v.To, Service: v.Service}
		if l.parsed != nil {
			r := filter.DecideOut(l.membersOf(l.parsed).Concerning(l.parsed.OutRules(), own), to.addr, proto, port)
			v.Line = r.Line
			v.Rule = r.Text
			v.Audited = r.Action == filter.Deny && l.parsed.Audit
			v.Allowed = r.Action == filter.Allow || v.Audited
		}
	}
	source := l.Table.ForFilter(from.holder, known)
	r := filter.DecideOut(source.Claim(filter.LabelOut).OutRules(), to.addr, proto, port)
	if r.Action == filter.Deny {
		v.DenyByLabel(r.Text)
	} else if r.Text != "" {
		v.Label = r.Text
	}
}
