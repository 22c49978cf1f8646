package kubernetes

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/runtime/kubernetes"
)

func node(name string, addresses ...string) *kubernetes.Node {
	n := &kubernetes.Node{Name: name}
	for _, a := range addresses {
		kind, ip, _ := strings.Cut(a, "=")
		n.Status.Addresses = append(n.Status.Addresses, kubernetes.NodeAddress{Type: kind, Address: ip})
	}
	return n
}

func TestTargets(t *testing.T) {
	windows := node("w", "InternalIP=192.0.2.9")
	windows.Labels = map[string]string{"kubernetes.io/os": "windows"}
	nodes := []*kubernetes.Node{
		node("b", "Hostname=b", "InternalIP=192.0.2.2", "InternalIP=2001:db8::2"), node("self", "InternalIP=192.0.2.1"),
		node("c", "ExternalIP=198.51.100.3"), node("new"), node("a", "ExternalIP=198.51.100.1", "InternalIP=2001:db8::1"), windows,
	}
	if got := targets(nodes, "self"); !slices.Equal(got, []string{"192.0.2.2", "198.51.100.3", "2001:db8::1"}) {
		t.Error(got)
	}
	if targets(nodes[1:2], "self") == nil {
		t.Error("who is alone does not know that the daemon has been told so")
	}
}

// Addresses are taken over only from deleted nodes.
func TestGone(t *testing.T) {
	owners := []owner{
		{"01", "here", true},
		{"02", "reboots", false},
		{"03", "deleted", false},
		{"04", "drained", true},
		{"05", "laptop", false},
		{"06", "reinstalled", false},
		{"07", "reinstalled", true},
	}
	everSeen := map[string]bool{"here": true, "reboots": true, "deleted": true, "drained": true, "reinstalled": true}
	now := []*kubernetes.Node{node("here"), node("reboots"), node("reinstalled")}
	got := gone(owners, everSeen, now)
	if !slices.Equal(got, []owner{{"03", "deleted", false}, {"06", "reinstalled", false}}) {
		t.Error(got)
	}
}

func prefixes(texts ...string) (out []netip.Prefix) {
	for _, text := range texts {
		out = append(out, netip.MustParsePrefix(text))
	}
	return out
}

func TestChoose(t *testing.T) {
	for _, tt := range []struct {
		name     string
		services string
		node     string
		pods     string
		route    string
		want     string // or a part of the error
	}{
		{name: "nothing in the way", services: "10.96.0.0/12", node: "192.0.2.1", want: "10.32.0.0/12"},
		{name: "services there", services: "10.43.0.0/16", node: "192.0.2.1", want: "10.176.0.0/12"},
		{name: "nodes there", services: "10.96.0.0/12", node: "10.40.0.1", want: "10.176.0.0/12"},
		{name: "a route there", services: "10.96.0.0/12", node: "192.0.2.1", route: "10.32.0.0/12", want: "10.176.0.0/12"},
		{name: "the cluster has one", services: "10.96.0.0/12", node: "192.0.2.1", pods: "10.244.0.0/16", want: "10.244.0.0/16"},
		{name: "the cluster has a bad one", services: "10.96.0.0/12", node: "192.0.2.1", pods: "10.100.0.0/16", want: "overlaps that of services, 10.96.0.0/12"},
		{name: "the cluster's has nodes", services: "10.96.0.0/12", node: "10.244.9.1", pods: "10.244.0.0/16", want: "address of a node, 10.244.9.1"},
	} {
		f := Facts{Services: prefixes(tt.services), Nodes: []netip.Addr{netip.MustParseAddr(tt.node)}, Routes: func(r netip.Prefix) string {
			if r.String() == tt.route {
				return tt.route
			}
			return ""
		}}
		if tt.pods != "" {
			f.Pods = netip.MustParsePrefix(tt.pods)
		}
		got, err := f.Choose()
		if err != nil && !strings.Contains(err.Error(), tt.want) || err == nil && got.String() != tt.want {
			t.Errorf("%s: %v, %v", tt.name, got, err)
		}
	}
}

func TestCover(t *testing.T) {
	for want, parts := range map[string][]netip.Prefix{
		"10.244.0.0/16": prefixes("10.244.3.0/24", "10.244.0.0/24"), "10.244.0.0/15": prefixes("10.245.0.0/24", "10.244.255.0/24"), "invalid Prefix": nil,
	} {
		if got := cover(parts).String(); got != want {
			t.Errorf("%v are in %s, not in %s", parts, want, got)
		}
	}
}

func TestKubeadmSubnets(t *testing.T) {
	const yaml = "kind: ClusterConfiguration\nnetworking:\n  dnsDomain: cluster.local\n  podSubnet: fd00:1::/56,10.244.0.0/16\n  serviceSubnet: \"10.96.0.0/12\"\n"
	pods, services := kubeadmSubnets(yaml)
	if got := first4(pods); got.String() != "10.244.0.0/16" {
		t.Error(got)
	}
	if !slices.Equal(services, prefixes("10.96.0.0/12")) {
		t.Error(services)
	}
}
