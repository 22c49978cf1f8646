package netpolicy_test

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/kubernetes/netpolicy"
	"weave.example/weave/runtime/kubernetes/netpolicy/policytest"
	"weave.example/weave/stack/filter"
)

// listener is a fake enforcer. It learns documents and members from effects alone.
type listener struct {
	side    netpolicy.Side
	members []map[netip.Addr]bool
}

func (l *listener) follow(t *rapid.T, e netpolicy.Effect, now netpolicy.Side) {
	if e.Anew {
		l.side, l.members = now, nil
		if now.Document == nil {
			return
		}
		for _, list := range now.Members.All() {
			set := map[netip.Addr]bool{}
			for _, a := range list {
				set[a] = true
			}
			l.members = append(l.members, set)
		}
	}
	for _, c := range e.Changes {
		if l.members[c.Operand][c.Addr] == c.Added {
			t.Fatalf("%s comes or goes twice", c.Addr)
		}
		if l.members[c.Operand][c.Addr] = true; !c.Added {
			delete(l.members[c.Operand], c.Addr)
		}
	}
}

// After any sequence of changes, the rules and their members equal those of a core that got only the final objects.
func TestChangesLeadWhereObjectsDo(t *testing.T) {
	cases := policytest.Cases()
	rapid.Check(t, func(t *rapid.T) {
		pods, spaces, policies := map[kubernetes.Key]*kubernetes.Pod{}, map[string]*kubernetes.Namespace{}, map[kubernetes.Key]*kubernetes.NetworkPolicy{}
		for _, ns := range policytest.Namespaces() {
			spaces[ns.Name] = ns
		}
		c := netpolicy.New("node1")
		c.Step(netpolicy.Input{Namespaces: policytest.Namespaces()})
		var told [2]listener
		for range rapid.IntRange(1, 40).Draw(t, "changes") {
			var in netpolicy.Input
			switch rapid.IntRange(0, 9).Draw(t, "kind") {
			default:
				p := *rapid.SampledFrom(policytest.Ends()[:9]).Draw(t, "pod").Pod
				p.Labels = maps.Clone(p.Labels)
				p.Labels["pod"] = rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "label")
				p.Spec.NodeName = rapid.SampledFrom(policytest.Nodes).Draw(t, "node")
				p.Status.Phase = rapid.SampledFrom([]string{"Running", "Running", "Succeeded"}).Draw(t, "phase")
				p.Status.PodIPs = p.Status.PodIPs[:rapid.IntRange(0, 2).Draw(t, "addresses")]
				p.Status.PodIP = ""
				p.Spec.Containers = []kubernetes.Container{{Ports: []kubernetes.ContainerPort{{Name: "web", ContainerPort: uint16(rapid.IntRange(80, 82).Draw(t, "web"))}}}}
				pods[p.Key()], in.Pods = &p, []*kubernetes.Pod{&p}
			case 6:
				for k := range pods {
					in.GonePods = append(in.GonePods, k)
					delete(pods, k)
					break
				}
			case 7:
				ns := &kubernetes.Namespace{Name: rapid.SampledFrom([]string{"x", "y", "z"}).Draw(t, "namespace")}
				ns.Labels = map[string]string{"ns": rapid.SampledFrom([]string{"x", "y", "z"}).Draw(t, "its label")}
				spaces[ns.Name], in.Namespaces = ns, []*kubernetes.Namespace{ns}
			case 8, 9:
				for _, p := range rapid.SampledFrom(cases).Draw(t, "policies").Policies {
					one := *p
					one.Name = fmt.Sprint("p", rapid.IntRange(1, 4).Draw(t, "name"))
					if rapid.IntRange(0, 3).Draw(t, "goes") == 0 {
						delete(policies, one.Key())
						in.GonePolicies = append(in.GonePolicies, one.Key())
					} else if _, twice := policies[one.Key()]; !twice && !slices.Contains(in.GonePolicies, one.Key()) {
						policies[one.Key()], in.Policies = &one, append(in.Policies, &one)
					}
				}
			}
			fx := c.Step(in)
			for _, d := range netpolicy.Directions {
				told[d].follow(t, fx[d], c.Side(d))
			}
		}
		plain := netpolicy.New("node1")
		plain.Step(netpolicy.Input{Pods: slices.Collect(maps.Values(pods)), Namespaces: slices.Collect(maps.Values(spaces)), Policies: slices.Collect(maps.Values(policies))})
		for _, d := range netpolicy.Directions {
			want, got := plain.Side(d), told[d]
			if diff := cmp.Diff(ruleTexts(want.Document), ruleTexts(got.side.Document)); diff != "" {
				t.Fatalf("%s:\n%s", d, diff)
			}
			if want.Document == nil {
				continue
			}
			for i, list := range want.Members.All() {
				is := slices.SortedFunc(maps.Keys(got.members[i]), netip.Addr.Compare)
				slices.SortFunc(list, netip.Addr.Compare)
				if !slices.Equal(is, list) {
					t.Fatalf("%s: %s has %v, want %v", d, want.Document.Operands[i].Text, is, list)
				}
			}
		}
	})
}

func ruleTexts(d *filter.Document) []string {
	var out []string
	for i := 0; d != nil && i < len(d.Rules); i++ {
		out = append(out, d.RuleText(i))
	}
	return out
}

// A pod keeps its attached addresses until it is deleted or replaced by a pod of the same name.
func TestAttachedPodsCount(t *testing.T) {
	c := newCluster()["node1"]
	policy := policytest.Cases()[6].Policies // denies all ingress to x/a
	c.Step(netpolicy.Input{Policies: policy})
	key := kubernetes.Key{Namespace: "x", Name: "a"}
	old, fresh := netip.MustParseAddr("10.32.0.1"), netip.MustParseAddr("10.32.0.77")
	selected := func(a netip.Addr) bool {
		s := c.Side(netpolicy.Ingress)
		return slices.Contains(s.Members.All()[s.Selected], a)
	}
	c.Step(netpolicy.Input{Attached: map[kubernetes.Key][]netip.Addr{key: {fresh}}})
	if !selected(fresh) || selected(old) {
		t.Error("a pod that was given another address has the old one")
	}
	pod := *policytest.Ends()[0].Pod
	pod.UID = "another"
	c.Step(netpolicy.Input{Pods: []*kubernetes.Pod{&pod}})
	if selected(fresh) || !selected(old) {
		t.Error("a new pod has the address of the one before")
	}
	if !c.Knows(key, "another") || c.Knows(key, "the first") || !c.Knows(key, "") {
		t.Error("pods by the same name are not told apart")
	}
	pod.Annotations = map[string]string{"kubernetes.io/config.mirror": "its file's"}
	c.Step(netpolicy.Input{Pods: []*kubernetes.Pod{&pod}})
	if !c.Knows(key, "its file's") {
		t.Error("a kubelet's own pod is not known by the id that it has there")
	}
}
