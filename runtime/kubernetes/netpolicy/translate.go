package netpolicy

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/stack/filter"
)

// translator makes the document of one direction.
type translator struct {
	*Core
	direction Direction
	only      *pod // whose policies count; nil: those of all pods here
	doc       filter.Document
	operands  map[string]int
	rules     map[string]int
	reasons   [][]kubernetes.Key
}

// everybody is the text of an operand that all are in.
const everybody = "*"

// translate makes the document of a direction, without members. There is none if no policy selects a pod here.
func (c *Core) translate(d Direction) Side {
	return (&translator{Core: c, direction: d, operands: map[string]int{}, rules: map[string]int{}}).side()
}

func (t *translator) side() Side {
	c, d := t.Core, t.direction
	t.doc.Default = filter.Allow
	t.doc.Hosts = t.operand(filter.Operand{Text: "hosts"}) // nobody: DHCP has nothing to do with pods
	var selected []filter.Term
	var names []string
	var policies []kubernetes.Key
	for _, space := range slices.Sorted(maps.Keys(c.policies)) {
		for _, name := range slices.Sorted(maps.Keys(c.policies[space])) {
			p := c.policies[space][name]
			if !about(p, d) {
				continue
			}
			subject, text := t.subject(p)
			if !t.selectsHere(space, &subject) {
				continue
			}
			if !slices.Contains(names, text) {
				selected, names = append(selected, subject), append(names, text)
			}
			policies = append(policies, p.Key())
			t.policy(p, filter.Operand{Text: text, Terms: []filter.Term{subject}})
		}
	}
	if len(selected) == 0 {
		return Side{}
	}
	all := t.operand(filter.Operand{Text: "selected", Terms: selected})
	last := filter.Rule{Action: filter.Deny, From: t.operand(filter.Operand{Text: everybody, Any: true}), To: all}
	if d == Egress {
		last.From, last.To = last.To, last.From
	}
	t.doc.Rules, t.reasons = append(t.doc.Rules, last), append(t.reasons, policies)
	s := Side{Document: &t.doc, Selected: all, Reasons: t.reasons}
	for i := range t.doc.Rules {
		names = append(names, t.doc.RuleText(i))
	}
	s.content = strings.Join(names, "\n")
	return s
}

// about tells whether a policy has a direction. One that does not say is about what pods receive, and about what they send if it has rules for that.
func about(p *kubernetes.NetworkPolicy, d Direction) bool {
	if len(p.Spec.PolicyTypes) == 0 {
		return d == Ingress || len(p.Spec.Egress) > 0
	}
	return slices.Contains(p.Spec.PolicyTypes, [...]string{"Ingress", "Egress"}[d])
}

// subject is the pods of this node that a policy selects.
func (t *translator) subject(p *kubernetes.NetworkPolicy) (filter.Term, string) {
	term := filter.Term{Labels: []filter.Label{{Key: labelNamespace, Value: p.Namespace}}}
	require(&term, "", &p.Spec.PodSelector)
	if t.only == nil {
		term.Labels = append(term.Labels, filter.Label{Key: labelNode, Value: t.node})
	}
	return term, "here:" + p.Namespace + "/" + describe(&p.Spec.PodSelector)
}

// selectsHere tells whether a pod of this node is selected, whether it has an address yet or not.
func (t *translator) selectsHere(space string, subject *filter.Term) bool {
	for _, p := range t.byNS[space] {
		if (p == t.only || t.only == nil && p.here && !p.ended) && subject.Matches(&filter.Endpoint{Labels: t.labels(p)}, netip.Addr{}) {
			return true
		}
	}
	return false
}

// policy makes rules of a policy's rules.
func (t *translator) policy(p *kubernetes.NetworkPolicy, subject filter.Operand) {
	if t.direction == Ingress {
		for _, r := range p.Spec.Ingress {
			t.rule(p, subject, r.From, r.Ports)
		}
		return
	}
	for _, r := range p.Spec.Egress {
		t.rule(p, subject, r.To, r.Ports)
	}
}

func (t *translator) rule(p *kubernetes.NetworkPolicy, subject filter.Operand, peers []kubernetes.PolicyPeer, ports []kubernetes.PolicyPort) {
	from, to := t.peers(p.Namespace, peers), subject
	if t.direction == Egress {
		from, to = to, from
	}
	if len(ports) == 0 {
		t.add(p, from, to, filter.Rule{})
		return
	}
	plain := map[uint8]*filter.Rule{}
	for _, port := range ports {
		proto, known := protocols[cmp.Or(port.Protocol, "TCP")]
		switch {
		case !known: // of a cluster that knows more than we do: it allows nothing
		case port.Port == nil:
			t.add(p, from, to, filter.Rule{Protos: []uint8{proto}})
		case port.Port.Name != "":
			t.named(p, from, to, proto, portLabel(port.Protocol, port.Port.Name))
		default:
			r := filter.Ports{First: port.Port.Number, Last: port.Port.Number}
			if port.EndPort != nil {
				r.Last = *port.EndPort
			}
			if plain[proto] == nil {
				plain[proto] = &filter.Rule{Protos: []uint8{proto}}
			}
			plain[proto].Ports = append(plain[proto].Ports, r)
		}
	}
	for _, proto := range slices.Sorted(maps.Keys(plain)) {
		t.add(p, from, to, *plain[proto])
	}
}

// protocols of ports, by their numbers (IANA).
var protocols = map[string]uint8{"TCP": 6, "UDP": 17, "SCTP": 132}

// named allows a named port: for each number that pods have for it, to those that do. Addresses have no names for ports.
func (t *translator) named(p *kubernetes.NetworkPolicy, from, to filter.Operand, proto uint8, label string) {
	for _, n := range slices.Sorted(maps.Keys(t.numbers[label])) {
		has := filter.Label{Key: label, Value: strconv.Itoa(int(n))}
		such := filter.Operand{Text: fmt.Sprintf("%s(%s=%d)", to.Text, strings.TrimPrefix(label, labelPort), n)}
		if to.Any {
			such.Terms = []filter.Term{{Labels: []filter.Label{has}}}
		}
		for _, term := range to.Terms {
			if !term.OnlySubnets() {
				term.Labels = append(slices.Clip(term.Labels), has)
				such.Terms = append(such.Terms, term)
			}
		}
		t.add(p, from, such, filter.Rule{Protos: []uint8{proto}, Ports: []filter.Ports{{First: n, Last: n}}})
	}
}

// add puts a rule on the document, unless it is there.
func (t *translator) add(p *kubernetes.NetworkPolicy, from, to filter.Operand, r filter.Rule) {
	r.Action, r.From, r.To = filter.Allow, t.operand(from), t.operand(to)
	t.doc.Rules = append(t.doc.Rules, r)
	last := len(t.doc.Rules) - 1
	text := t.doc.RuleText(last)
	if i, there := t.rules[text]; there {
		t.doc.Rules = t.doc.Rules[:last]
		if !slices.Contains(t.reasons[i], p.Key()) {
			t.reasons[i] = append(t.reasons[i], p.Key())
		}
		return
	}
	t.rules[text] = last
	t.reasons = append(t.reasons, []kubernetes.Key{p.Key()})
}

// operand enters one by its text.
func (t *translator) operand(o filter.Operand) int {
	i, known := t.operands[o.Text]
	if !known {
		i = len(t.doc.Operands)
		t.operands[o.Text] = i
		t.doc.Operands = append(t.doc.Operands, o)
	}
	return i
}

// peers is who any of a rule's peers is about; without any it is everybody.
func (t *translator) peers(space string, list []kubernetes.PolicyPeer) filter.Operand {
	if len(list) == 0 {
		return filter.Operand{Text: everybody, Any: true}
	}
	var o filter.Operand
	var texts []string
	for i := range list {
		peer := &list[i]
		if peer.IPBlock != nil {
			if nets := block(peer.IPBlock); len(nets) > 0 {
				o.Terms = append(o.Terms, filter.Term{Subnets: nets})
			}
			texts = append(texts, strings.Join(append([]string{peer.IPBlock.CIDR}, peer.IPBlock.Except...), "-"))
			continue
		}
		var term filter.Term
		text := space
		if peer.NamespaceSelector == nil {
			term.Labels = []filter.Label{{Key: labelNamespace, Value: space}}
		} else {
			require(&term, labelOfSpace, peer.NamespaceSelector)
			text = "[" + describe(peer.NamespaceSelector) + "]"
		}
		pods := peer.PodSelector
		if pods == nil {
			pods = &kubernetes.Selector{}
		}
		require(&term, "", pods)
		if term.OnlySubnets() { // every pod: they all have a namespace
			term.Labels = []filter.Label{{Key: labelNamespace, Value: "*"}}
		}
		o.Terms = append(o.Terms, term)
		texts = append(texts, text+"/"+describe(pods))
	}
	o.Text = strings.Join(texts, ",")
	return o
}

// require has a term ask for what a selector does.
func require(t *filter.Term, prefix string, s *kubernetes.Selector) {
	for _, k := range slices.Sorted(maps.Keys(s.MatchLabels)) {
		t.Labels = append(t.Labels, filter.Label{Key: prefix + k, Value: s.MatchLabels[k]})
	}
	for _, e := range s.MatchExpressions {
		var list []filter.Label
		for _, v := range e.Values {
			list = append(list, filter.Label{Key: prefix + e.Key, Value: v})
		}
		any := filter.Label{Key: prefix + e.Key, Value: "*"}
		switch e.Operator {
		case "In":
			t.Either = append(t.Either, list)
		case "NotIn":
			t.Without = append(t.Without, list...)
		case "Exists":
			t.Labels = append(t.Labels, any)
		case "DoesNotExist":
			t.Without = append(t.Without, any)
		default: // the cluster knows more than we do: nobody is meant
			t.Either = append(t.Either, nil)
		}
	}
}

// describe is a selector as rules show it.
func describe(s *kubernetes.Selector) string {
	var all []string
	for _, k := range slices.Sorted(maps.Keys(s.MatchLabels)) {
		all = append(all, k+"="+s.MatchLabels[k])
	}
	for _, e := range s.MatchExpressions {
		values := strings.Join(e.Values, "|")
		switch e.Operator {
		case "In":
			all = append(all, e.Key+"="+values)
		case "NotIn":
			all = append(all, e.Key+"!="+values)
		case "Exists":
			all = append(all, e.Key)
		case "DoesNotExist":
			all = append(all, "!"+e.Key)
		default:
			all = append(all, e.Key+" "+e.Operator+" "+values)
		}
	}
	if len(all) == 0 {
		return everybody
	}
	return strings.Join(all, "&")
}

// block is a subnet without its exceptions, as subnets.
func block(b *kubernetes.IPBlock) []netip.Prefix {
	all, err := netip.ParsePrefix(b.CIDR)
	if err != nil {
		return nil
	}
	out := []netip.Prefix{all.Masked()}
	for _, text := range b.Except {
		if hole, err := netip.ParsePrefix(text); err == nil {
			var rest []netip.Prefix
			for _, p := range out {
				rest = append(rest, without(p, hole.Masked())...)
			}
			out = rest
		}
	}
	return out
}

// without cuts a subnet out of another: halves are kept whole or cut again.
func without(p, hole netip.Prefix) []netip.Prefix {
	if !p.Overlaps(hole) {
		return []netip.Prefix{p}
	}
	if hole.Bits() <= p.Bits() {
		return nil
	}
	low := netip.PrefixFrom(p.Addr(), p.Bits()+1)
	b := p.Addr().AsSlice()
	b[p.Bits()/8] |= 0x80 >> (p.Bits() % 8)
	second, _ := netip.AddrFromSlice(b)
	return append(without(low, hole), without(netip.PrefixFrom(second, p.Bits()+1), hole)...)
}
