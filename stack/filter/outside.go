package filter

import (
	"fmt"
	"net/netip"
	"slices"
)

// An OutRule is a rule for connections to addresses outside weave's networks. The first that matches decides, and without one they pass.
type OutRule struct {
	Rule
	Nets []netip.Prefix // the destinations
	Text string
}

// OutRules returns the rules of a claim for LabelOut.
func (c Claim) OutRules() (list []OutRule) {
	if c == (Claim{}) {
		return nil
	}
	text := func(r Rule, to string) string {
		return fmt.Sprintf("%s %s -> %s%s (%s)", r.Action, c.Service, to, r.serviceText(), LabelOut)
	}
	for _, e := range c.entries(LabelOut) {
		list = append(list, OutRule{Rule: e.rule, Nets: e.peers.Nets(), Text: text(e.rule, e.peers.Text)})
	}
	return append(list, OutRule{Nets: everywhere, Text: text(Rule{}, "*")})
}

// OutRules returns the rules of a parsed policy that name addresses as their destination, up to the last that denies. d may be nil.
func (d *Document) OutRules() (list []OutRule) {
	if d == nil {
		return nil
	}
	for i, r := range d.Rules {
		if nets := d.Operands[r.To].Nets(); len(nets) > 0 {
			list = append(list, OutRule{Rule: r, Nets: nets, Text: d.RuleText(i)})
		}
	}
	return upToDenial(list)
}

// Concerning returns those of the policy's OutRules that apply to an endpoint with some addresses. It leaves out the rules for the
// endpoint's own subnets, which are not outside.
func (m *Members) Concerning(rules []OutRule, own []netip.Prefix) []OutRule {
	outside := func(to netip.Prefix) bool {
		return !slices.ContainsFunc(own, func(p netip.Prefix) bool { return p.Bits() <= to.Bits() && p.Contains(to.Addr()) })
	}
	return upToDenial(slices.DeleteFunc(slices.Clone(rules), func(r OutRule) bool {
		return !slices.ContainsFunc(r.Nets, outside) || !slices.ContainsFunc(own, func(p netip.Prefix) bool { return m.inside(r.From, p.Addr()) })
	}))
}

// ConnectsOut reports whether the policy may allow an endpoint with some addresses a connection to the outside. Only a deny rule for all
// of IPv4 and all protocols excludes that, so true is no promise.
func (m *Members) ConnectsOut(own []netip.Prefix) bool {
	rules := m.Concerning(m.doc.OutRules(), own)
	i := slices.IndexFunc(rules, func(r OutRule) bool {
		return r.Action == Allow || len(r.Protos) == 0 && slices.Contains(r.Nets, everywhere[0])
	})
	return i < 0 || rules[i].Action == Allow
}

// upToDenial drops the rules after the last that denies. They change nothing.
func upToDenial(list []OutRule) []OutRule {
	for len(list) > 0 && list[len(list)-1].Action == Allow {
		list = list[:len(list)-1]
	}
	return list
}

// DecideOut returns the first of some rules that matches a connection. It returns an allowing rule without a text if none does, and for DNS.
func DecideOut(rules []OutRule, to netip.Addr, proto uint8, port uint16) OutRule {
	dns := port == 53 && (proto == protoTCP || proto == protoUDP)
	for _, r := range rules {
		if !dns && r.Has(proto) && r.HasPort(port) && contains(r.Nets, to) {
			return r
		}
	}
	return OutRule{Action: Allow}
}
