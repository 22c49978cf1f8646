package policytest

import (
	"fmt"
	"net/netip"
	"path"
	"strings"

	"weave.example/weave/runtime/kubernetes"
)

// End is somebody who sends or receives.
type End struct {
	Name  string // NAMESPACE/POD, node1, out1
	Node  string // where it runs; none: outside
	Addrs [2]netip.Addr
	Pod   *kubernetes.Pod // nil: it is none
}

// RangeV6 is where the cluster's IPv6 addresses are from.
var RangeV6 = netip.MustParsePrefix("fd00:32::/64")

// Nodes are those of the cluster.
var Nodes = []string{"node1", "node2"}

// Namespaces of the cluster.
func Namespaces() []*kubernetes.Namespace {
	var out []*kubernetes.Namespace
	for i, name := range []string{"x", "y", "z"} {
		out = append(out, &kubernetes.Namespace{Meta: kubernetes.Meta{Name: name, Labels: map[string]string{
			"kubernetes.io/metadata.name": name, "ns": name, "stage": []string{"prod", "prod", "test"}[i],
		}}})
	}
	return out
}

// Ends are all pods, the nodes, and hosts outside. Pods a are on node1, c on node2, and b on one or the other.
func Ends() []End {
	var out []End
	for i, space := range []string{"x", "y", "z"} {
		for j, name := range []string{"a", "b", "c"} {
			n := 16*i + j + 1
			node := Nodes[(i+j)%2*(j%2)+j/2]
			e := End{Name: space + "/" + name, Node: node, Addrs: inside(n)}
			web := []uint16{80, 80, 81}[j] // what pods call web is not the same port everywhere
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

// inside are addresses as weave pairs them.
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

// Services are those that every end has.
var Services = []Service{{"TCP", 80}, {"TCP", 81}, {"UDP", 80}, {"UDP", 81}, {"SCTP", 80}}

// Case is policies, and who may reach whom then.
type Case struct {
	Name     string
	Policies []*kubernetes.NetworkPolicy
	// Want has a line for each exception from the lines before it; at first all may do all:
	//
	//	no|yes FROM[,FROM…] -> TO[,TO…] [SERVICE,…]
	//
	// FROM and TO are names as of path.Match, with ~ in front all others; "pods" are all that policies may be about.
	Want string
}

// Allowed tells whether one end may reach another, by the table.
func (c *Case) Allowed(from, to *End, s Service) bool {
	if from.Node != "" && from.Node == to.Node && (from.host() || to.host()) {
		return true // a node always reaches its pods, and they it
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

// host tells an end with a node's addresses.
func (e *End) host() bool {
	return e.Pod == nil && e.Node != "" || e.Pod != nil && e.Pod.Spec.HostNetwork
}

func named(list string, e *End) bool {
	for one := range strings.SplitSeq(list, ",") {
		one, not := strings.CutPrefix(one, "~")
		match, _ := path.Match(one, e.Name)
		match = match && (one != "*" && !strings.HasSuffix(one, "/*") || one == "*" || !e.host())
		if one == "pods" {
			match = e.Pod != nil && !e.host()
		} else if one == "*" {
			match = true
		}
		if match != not {
			return true
		}
	}
	return false
}
