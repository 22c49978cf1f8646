package policytest

import (
	"fmt"
	"net/netip"
	"path"
	"strings"

	"weave.example/weave/runtime/kubernetes"
)

// End is one end of a connection: a pod, a node or an outside host.
type End struct {
	Name  string // NAMESPACE/POD, node1, out1
	Node  string // empty for an outside host
	Addrs [2]netip.Addr
	Pod   *kubernetes.Pod // nil if the end is not a pod
}

// RangeV6 is the cluster's IPv6 range.
var RangeV6 = netip.MustParsePrefix("fd00:32::/64")

// Nodes lists the cluster's nodes.
var Nodes = []string{"node1", "node2"}

// Namespaces returns the cluster's namespaces.
func Namespaces() []*kubernetes.Namespace {
	var out []*kubernetes.Namespace
	for i, name := range []string{"x", "y", "z"} {
		out = append(out, &kubernetes.Namespace{Meta: kubernetes.Meta{Name: name, Labels: map[string]string{
			"kubernetes.io/metadata.name": name, "ns": name, "stage": []string{"prod", "prod", "test"}[i],
		}}})
	}
	return out
}

// Ends returns all pods, nodes and outside hosts. Pods a run on node1, pods c on node2, and pods b on either.
func Ends() []End {
	var out []End
	for i, space := range []string{"x", "y", "z"} {
		for j, name := range []string{"a", "b", "c"} {
			n := 16*i + j + 1
			node := Nodes[(i+j)%2*(j%2)+j/2]
			e := End{Name: space + "/" + name, Node: node, Addrs: inside(n)}
			web := []uint16{80, 80, 81}[j] // the port named web differs between pods
			e.Pod = &kubernetes.Pod{
				Meta: kubernetes.Meta{Name: name, Namespace: space, Labels: map[string]string{"pod": name, "app": "demo"}},
				Spec: kubernetes.PodSpec{NodeName: node, Containers: []kubernetes.Container{{Ports: []kubernetes.ContainerPort{
					{Name: "web", ContainerPort: web}, {Name: "ask", ContainerPort: 80, Protocol: "UDP"},
				}}}},
				Status: kubernetes.PodStatus{Phase: "Running", PodIP: e.Addrs[0].String(), PodIPs: []kubernetes.PodIP{{IP: e.Addrs[0].String()}, {IP: e.Addrs[1].String()}}},
			}
			if name == "c" {
				e.Pod.Labels["tier"] = "back"
			}
			out = append(out, e)
		}
	}
	for i, node := range Nodes {
		out = append(out, End{Name: node, Node: node, Addrs: inside(201 + i)})
	}
	h := End{Name: "x/h", Node: "node1", Addrs: out[len(out)-2].Addrs}
	h.Pod = &kubernetes.Pod{
		Meta: kubernetes.Meta{Name: "h", Namespace: "x", Labels: map[string]string{"pod": "h", "app": "demo"}},
		Spec: kubernetes.PodSpec{NodeName: "node1", HostNetwork: true}, Status: kubernetes.PodStatus{PodIP: h.Addrs[0].String()},
	}
	return append(out, h,
		End{Name: "out1", Addrs: addrs("192.0.2.10", "2001:db8::10")},
		End{Name: "out2", Addrs: addrs("192.0.2.200", "2001:db8::200")})
}

// inside returns the nth IPv4 address and the IPv6 address that weave pairs with it.
func inside(n int) [2]netip.Addr {
	return addrs(fmt.Sprintf("10.32.0.%d", n), fmt.Sprintf("%sa20:%x", RangeV6.Addr(), n))
}

func addrs(v4, v6 string) [2]netip.Addr {
	return [2]netip.Addr{netip.MustParseAddr(v4), netip.MustParseAddr(v6)}
}

// Service is a protocol and a port.
type Service struct {
	Protocol string
	Port     uint16
}

func (s Service) String() string { return fmt.Sprintf("%s/%d", strings.ToLower(s.Protocol), s.Port) }

// Services lists the services that every end offers.
var Services = []Service{{"TCP", 80}, {"TCP", 81}, {"UDP", 80}, {"UDP", 81}, {"SCTP", 80}}

// Case is a set of policies and the connections that they allow.
type Case struct {
	Name     string
	Policies []*kubernetes.NetworkPolicy
	// Want lists exceptions, one per line. Everything starts as allowed, and later lines override earlier ones:
	//
	//	no|yes FROM[,FROM…] -> TO[,TO…] [SERVICE,…]
	//
	// FROM and TO are patterns for path.Match. A leading ~ negates one. "pods" matches all pods that policies can select.
	Want string
}

// Allowed reports whether the table allows a connection.
func (c *Case) Allowed(from, to *End, s Service) bool {
	if from.Node != "" && from.Node == to.Node && (from.host() || to.host()) {
		return true // a node and its pods always reach each other
	}
	allowed := true
	for line := range strings.SplitSeq(c.Want, "\n") {
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		if len(words) < 4 || words[2] != "->" || words[0] != "no" && words[0] != "yes" {
			panic(fmt.Sprintf("policytest: %s: %q", c.Name, line)) // a mistake in the table
		}
		if named(words[1], from) && named(words[3], to) && (len(words) == 4 || strings.Contains(","+words[4]+",", ","+s.String()+",")) {
			allowed = words[0] == "yes"
		}
	}
	return allowed
}

// host reports whether the end uses a node's addresses.
func (e *End) host() bool {
	return e.Pod == nil && e.Node != "" || e.Pod != nil && e.Pod.Spec.HostNetwork
}

func named(list string, e *End) bool {
	for one := range strings.SplitSeq(list, ",") {
		one, not := strings.CutPrefix(one, "~")
		match, _ := path.Match(one, e.Name)
		switch {
		case one == "*":
			match = true
		case one == "pods":
			match = e.Pod != nil && !e.host()
		case strings.HasSuffix(one, "/*"):
			match = match && !e.host()
		}
		if match != not {
			return true
		}
	}
	return false
}
