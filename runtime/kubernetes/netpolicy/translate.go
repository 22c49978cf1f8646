package netpolicy

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"go4.org/netipx"

	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/stack/filter"
)

// translator builds the document of one direction.
type translator struct {
	*Core
	direction Direction
	only      *pod // the pod whose policies are translated; nil means all local pods
	doc       filter.Document
	operands  map[string]int
	rules     map[string]int
	reasons   [][]kubernetes.Key
}

// everybody is the text of the operand that matches everything.
const everybody = "*"

// translate builds the document of a direction, without members: for one pod or, if only is nil, for all local pods. It returns the zero
// Side if no policy selects any of them.
func (c *Core) translate(d Direction, only *pod) Side {
	t := &translator{Core: c, direction: d, only: only, operands: map[string]int{}, rules: map[string]int{}}
	t.doc.Default = filter.Allow
	t.doc.Hosts = t.operand(filter.Operand{Text: "hosts"}) // empty: pods do not use DHCP
	var selected []filter.Term
	var names []string
	var policies []kubernetes.Key
	for _, space := range slices.Sorted(maps.Keys(c.policies)) {
		for _, name := range slices.Sorted(maps.Keys(c.policies[space])) {
			p := c.policies[space][name]
			if !appliesTo(p, d) {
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

// appliesTo reports whether a policy covers a direction. Without policyTypes it covers ingress, and egress if it has egress rules.
func appliesTo(p *kubernetes.NetworkPolicy, d Direction) bool {
	if len(p.Spec.PolicyTypes) == 0 {
		return d == Ingress || len(p.Spec.Egress) > 0
	}
	return slices.Contains(p.Spec.PolicyTypes, [...]string{"Ingress", "Egress"}[d])
}

// subject returns a term for the local pods that a policy selects, and its text.
func (t *translator) subject(p *kubernetes.NetworkPolicy) (filter.Term, string) {
	term := filter.Term{Labels: []filter.Label{{Key: labelNamespace, Value: p.Namespace}}}
	require(&term, "", &p.Spec.PodSelector)
	if t.only == nil {
		term.Labels = append(term.Labels, filter.Label{Key: labelNode, Value: t.node})
	}
	return term, "here:" + p.Namespace + "/" + describe(&p.Spec.PodSelector)
}

// selectsHere reports whether subject matches a local pod, even one that has no address yet.
func (t *translator) selectsHere(space string, subject *filter.Term) bool {
	for _, p := range t.byNS[space] {
		if (p == t.only || t.only == nil && p.here && !p.ended) && subject.Matches(&filter.Endpoint{Labels: t.labels(p)}, netip.Addr{}) {
			return true
		}
	}
	return false
}

// policy translates the rules of a policy.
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
		case !known: // a protocol of a newer Kubernetes allows nothing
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

// protocols maps protocol names to their IANA numbers.
var protocols = map[string]uint8{"TCP": 6, "UDP": 17, "SCTP": 132}

// named adds a rule for each number that a named port has, limited to the pods that use this number. IP blocks have no named ports.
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

// add appends a rule to the document, unless it is a duplicate, and records p as its source.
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

// operand returns the index of the operand with o's text, and adds o if there is none.
func (t *translator) operand(o filter.Operand) int {
	i, known := t.operands[o.Text]
	if !known {
		i = len(t.doc.Operands)
		t.operands[o.Text] = i
		t.doc.Operands = append(t.doc.Operands, o)
	}
	return i
}

// peers returns an operand that matches any of a rule's peers. An empty list matches everything.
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
		pods := cmp.Or(peer.PodSelector, &kubernetes.Selector{})
		require(&term, "", pods)
		if term.OnlySubnets() { // match every pod, since each has a namespace
			term.Labels = []filter.Label{{Key: labelNamespace, Value: "*"}}
		}
		o.Terms = append(o.Terms, term)
		texts = append(texts, text+"/"+describe(pods))
	}
	o.Text = strings.Join(texts, ",")
	return o
}

// require adds a selector's conditions to a term.
func require(t *filter.Term, prefix string, s *kubernetes.Selector) {
	for _, k := range slices.Sorted(maps.Keys(s.MatchLabels)) {
		t.Labels = append(t.Labels, filter.Label{Key: prefix + k, Value: s.MatchLabels[k]})
	}
	for _, e := range s.MatchExpressions {
		var list []filter.Label
		for _, v := range e.Values {
			list = append(list, filter.Label{Key: prefix + e.Key, Value: v})
		}
		exists := filter.Label{Key: prefix + e.Key, Value: "*"}
		switch e.Operator {
		case "In":
			t.Either = append(t.Either, list)
		case "NotIn":
			t.Without = append(t.Without, list...)
		case "Exists":
			t.Labels = append(t.Labels, exists)
		case "DoesNotExist":
			t.Without = append(t.Without, exists)
		default: // an operator of a newer Kubernetes matches nothing
			t.Either = append(t.Either, nil)
		}
	}
}

// describe formats a selector for the text of a rule.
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

// block returns subnets that cover an IP block without its exceptions.
func block(b *kubernetes.IPBlock) []netip.Prefix {
	all, err := netip.ParsePrefix(b.CIDR)
	if err != nil {
		return nil
	}
	var rest netipx.IPSetBuilder
	rest.AddPrefix(all)
	for _, text := range b.Except {
		if hole, err := netip.ParsePrefix(text); err == nil {
			rest.RemovePrefix(hole)
		}
	}
	set, _ := rest.IPSet() // the prefixes are valid
	return set.Prefixes()
}
