package kubernetes

import (
	"net/netip"
	"strings"
	"testing"

	"weave.example/weave/runtime/kubernetes"
)

func TestChoose6(t *testing.T) {
	const none = "invalid Prefix"
	for _, tt := range []struct{ name, kubeadm, parts, services, nodes, want string }{
		{name: "single stack", want: none},
		{name: "kubeadm", kubeadm: "fd00:1::/48", parts: "fd00:1:0:3::/64", want: "fd00:1::/48"},
		{name: "kubeadm without podCIDRs", kubeadm: "fd00:1::/48", want: "fd00:1::/48"},
		{name: "podCIDRs alone", parts: "fd00:1:0:3::/64 fd00:1:0:4::/64", want: "fd00:1::/56"},
		{name: "many nodes", parts: "fd00:1::/64 fd00:1:0:200::/64", want: "fd00:1::/54"},
		{name: "small podCIDRs", parts: "fd00:1::300/120", want: "fd00:1::/112"},
		{name: "smaller than the IPv4 range", kubeadm: "fd00:1::/116", parts: "fd00:1::/124", want: "fd00:1::/112"},
		{name: "services inside", kubeadm: "fd00:1::/56", parts: "fd00:1::/64", services: "fd00:1:0:1::/112", want: "fd00:1::/64"},
		{name: "nodes nearby", parts: "fd00:1:0:10::/64", nodes: "fd00:1:0:1::/64", want: "fd00:1:0:10::/60"},
		{name: "within the nodes' network", parts: "fd00:1::5:0/112", nodes: "fd00:1::/64", want: none},
	} {
		list := func(text string) []netip.Prefix { return prefixes(strings.Fields(text)...) }
		f := Facts{Services: list(tt.services), V6: Facts6{Pods: first6(list(tt.kubeadm)), Parts: list(tt.parts), Nodes: list(tt.nodes)}}
		if got := f.choose6(netip.MustParsePrefix("10.244.0.0/16")); got.String() != tt.want {
			t.Errorf("%s: %v, want %s", tt.name, got, tt.want)
		}
	}
}

// A node's pods get addresses of its podCIDRs, in a range that all nodes share.
func TestPlanDualStack(t *testing.T) {
	fake, c, _, _ := cluster(t)
	fake.Put("/api/v1/nodes/node1", kubernetes.Node{
		Spec:   kubernetes.NodeSpec{PodCIDR: "fd00:1:0:7::/64", PodCIDRs: []string{"fd00:1:0:7::/64", "10.244.1.0/24"}},
		Status: kubernetes.NodeStatus{Addresses: []kubernetes.NodeAddress{{Type: "InternalIP", Address: "10.99.0.1"}, {Type: "InternalIP", Address: "fd99::1"}}},
	})
	fake.Put(c.mapPath(), map[string]any{})
	p, err := c.Plan(t.Context(), netip.Prefix{})
	if err != nil || p.Part.String() != "10.244.1.0/24" || p.V6().String() != "fd00:1:0:7::/56" || p.Warning() != "" {
		t.Errorf("%+v, %v", p, err)
	}
	var m configMap
	if err := c.Client.Get(t.Context(), c.mapPath(), &m); err != nil || m.Data[keyRange6] != "fd00:1::/56" || m.Data["range"] != "10.244.0.0/16" {
		t.Errorf("the ConfigMap has %v: %v", m.Data, err)
	}
	plan := func(range6 string) (Plan, error) {
		fake.Put(c.mapPath(), map[string]any{"data": map[string]string{keyRange6: range6}})
		return c.Plan(t.Context(), netip.Prefix{})
	}
	if p, err := plan("fd00:2::/64"); err != nil || p.V6().String() != "fd00:2::/64" || !strings.Contains(p.Warning(), "is outside") {
		t.Errorf("a range without the podCIDR: %+v, %v", p, err)
	}
	for text, want := range map[string]string{
		"nonsense": "should look like", "10.0.0.0/8": "should look like", "fe80::/64": "should look like", "::/0": "should look like",
		"fd00:1::/120": "a /112 or larger", "fd99::/48": "the nodes' network",
	} {
		if _, err := plan(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
	}
	c.NoV6 = true
	if p, err := plan("nonsense"); err != nil || p.V6().IsValid() {
		t.Errorf("without IPv6: %+v, %v", p, err)
	}
}
