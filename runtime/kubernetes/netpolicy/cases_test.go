package netpolicy_test

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/kubernetes/netpolicy"
	"weave.example/weave/runtime/kubernetes/netpolicy/policytest"
	"weave.example/weave/stack/filter"
)

// oracle is a slow, literal implementation of the documentation of network policies.
// See https://kubernetes.io/docs/concepts/services-networking/network-policies/.
type oracle struct {
	namespaces []*kubernetes.Namespace
	policies   []*kubernetes.NetworkPolicy
}

func (o *oracle) selects(s *kubernetes.Selector, labels map[string]string) bool {
	for k, v := range s.MatchLabels {
		if has, there := labels[k]; !there || has != v {
			return false
		}
	}
	for _, e := range s.MatchExpressions {
		has, there := labels[e.Key]
		listed := there && slices.Contains(e.Values, has)
		if !map[string]bool{"In": listed, "NotIn": !listed, "Exists": there, "DoesNotExist": !there}[e.Operator] {
			return false
		}
	}
	return true
}

func (o *oracle) spaceLabels(name string) map[string]string {
	for _, ns := range o.namespaces {
		if ns.Name == name {
			return ns.Labels
		}
	}
	return nil
}

func isPod(e *policytest.End) bool { return e.Pod != nil && !e.Pod.Spec.HostNetwork }

func (o *oracle) peer(p *kubernetes.PolicyPeer, policy *kubernetes.NetworkPolicy, e *policytest.End, a netip.Addr) bool {
	if b := p.IPBlock; b != nil {
		return netip.MustParsePrefix(b.CIDR).Contains(a) && !slices.ContainsFunc(b.Except, func(s string) bool { return netip.MustParsePrefix(s).Contains(a) })
	}
	if !isPod(e) {
		return false
	}
	if p.NamespaceSelector == nil && e.Pod.Namespace != policy.Namespace || p.NamespaceSelector != nil && !o.selects(p.NamespaceSelector, o.spaceLabels(e.Pod.Namespace)) {
		return false
	}
	return p.PodSelector == nil || o.selects(p.PodSelector, e.Pod.Labels)
}

// port reports whether p matches a service of the receiver.
func port(p *kubernetes.PolicyPort, to *policytest.End, s policytest.Service) bool {
	if proto := p.Protocol; proto != s.Protocol && (proto != "" || s.Protocol != "TCP") {
		return false
	}
	switch {
	case p.Port == nil:
		return true
	case p.Port.Name == "":
		return p.EndPort == nil && p.Port.Number == s.Port || p.EndPort != nil && p.Port.Number <= s.Port && s.Port <= *p.EndPort
	case !isPod(to):
		return false
	}
	for _, c := range to.Pod.Spec.Containers {
		for _, x := range c.Ports {
			if proto := x.Protocol; x.Name == p.Port.Name && x.ContainerPort == s.Port && (proto == s.Protocol || proto == "" && s.Protocol == "TCP") {
				return true
			}
		}
	}
	return false
}

func (o *oracle) side(d netpolicy.Direction, own, other, to *policytest.End, a netip.Addr, s policytest.Service) bool {
	if !isPod(own) {
		return true
	}
	isolated := false
	for _, p := range o.policies {
		kind := []string{"Ingress", "Egress"}[d]
		has := slices.Contains(p.Spec.PolicyTypes, kind) || len(p.Spec.PolicyTypes) == 0 && (d == netpolicy.Ingress || len(p.Spec.Egress) > 0)
		if !has || p.Namespace != own.Pod.Namespace || !o.selects(&p.Spec.PodSelector, own.Pod.Labels) {
			continue
		}
		isolated = true
		rules := p.Spec.Ingress
		if d == netpolicy.Egress {
			rules = nil
			for _, r := range p.Spec.Egress {
				rules = append(rules, kubernetes.IngressRule{From: r.To, Ports: r.Ports})
			}
		}
		for _, r := range rules {
			if (len(r.From) == 0 || slices.ContainsFunc(r.From, func(x kubernetes.PolicyPeer) bool { return o.peer(&x, p, other, a) })) &&
				(len(r.Ports) == 0 || slices.ContainsFunc(r.Ports, func(x kubernetes.PolicyPort) bool { return port(&x, to, s) })) {
				return true
			}
		}
	}
	return !isolated
}

func (o *oracle) allowed(from, to *policytest.End, family int, s policytest.Service) bool {
	if from.Node != "" && from.Node == to.Node && (!isPod(from) || !isPod(to)) {
		return true
	}
	return o.side(netpolicy.Egress, from, to, to, to.Addrs[family], s) && o.side(netpolicy.Ingress, to, from, to, from.Addrs[family], s)
}

// cluster holds the core of each node.
type cluster map[string]*netpolicy.Core

func newCluster() cluster {
	c := cluster{}
	for _, node := range policytest.Nodes {
		c[node] = netpolicy.New(node)
		in := netpolicy.Input{Namespaces: policytest.Namespaces()}
		for _, e := range policytest.Ends() {
			if e.Pod != nil {
				in.Pods = append(in.Pods, e.Pod)
			}
		}
		c[node].Step(in)
	}
	return c
}

var protos = map[string]uint8{"TCP": 6, "UDP": 17, "SCTP": 132}

func (c cluster) allowed(from, to *policytest.End, family int, s policytest.Service) bool {
	pass := func(d netpolicy.Direction, node string) bool {
		if node == "" || from.Node == to.Node && (!isPod(from) || !isPod(to)) { // a host's own packets are not filtered
			return true
		}
		side := c[node].Side(d)
		return side.Members == nil || side.Members.Explain(from.Addrs[family], to.Addrs[family], protos[s.Protocol], s.Port).Action == filter.Allow
	}
	return pass(netpolicy.Egress, from.Node) && pass(netpolicy.Ingress, to.Node)
}

// Each case runs on the cores that the earlier cases used, because the result must not depend on history.
func TestCases(t *testing.T) {
	c, ends := newCluster(), policytest.Ends()
	var before []kubernetes.Key
	list := policytest.Cases()
	if len(list) < 60 {
		t.Errorf("there are %d cases", len(list))
	}
	for _, test := range list {
		o := &oracle{policytest.Namespaces(), test.Policies}
		for _, core := range c {
			core.Step(netpolicy.Input{Policies: test.Policies, GonePolicies: slices.DeleteFunc(slices.Clone(before), func(k kubernetes.Key) bool {
				return slices.ContainsFunc(test.Policies, func(p *kubernetes.NetworkPolicy) bool { return p.Key() == k })
			})})
		}
		before = nil
		for _, p := range test.Policies {
			before = append(before, p.Key())
		}
		bad := 0
		for i := range ends {
			for j := range ends {
				for family := range 2 {
					for _, s := range policytest.Services {
						from, to := &ends[i], &ends[j]
						if i == j || from.Addrs == to.Addrs || bad > 5 {
							continue
						}
						want, said, got := test.Allowed(from, to, s), o.allowed(from, to, family, s), c.allowed(from, to, family, s)
						if want != said || want != got {
							bad++
							t.Errorf("%s: %s -> %s %s: %v by the table, %v by the oracle, %v by the rules", test.Name, from.Name, to.Addrs[family], s, want, said, got)
						}
					}
				}
			}
		}
		if bad > 0 {
			for _, node := range policytest.Nodes {
				for _, d := range netpolicy.Directions {
					if side := c[node].Side(d); side.Document != nil {
						var text []string
						for i := range side.Document.Rules {
							text = append(text, side.Document.RuleText(i))
						}
						t.Logf("%s %s:\n%s", node, d, strings.Join(text, "\n"))
					}
				}
			}
		}
	}
}
