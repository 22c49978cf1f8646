package kubernetes

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"weave.example/weave/runtime/kubernetes"
)

// Facts holds the constraints on the range of pods.
type Facts struct {
	Services []netip.Prefix // ranges of the cluster's services
	Nodes    []netip.Addr
	Routes   func(netip.Prefix) string // returns a route of this node that overlaps a range, or ""
	Pods     netip.Prefix              // the cluster's configured range of pods, if valid
	V6       Facts6
}

// Check returns an error if r overlaps the services' range or contains a node's address.
func (f Facts) Check(r netip.Prefix) error {
	const remedy = "choose another in the ConfigMap weave, or by --ipalloc-range"
	if i := slices.IndexFunc(f.Services, r.Overlaps); i >= 0 {
		return fmt.Errorf("the range %s of pods overlaps that of services, %s: %s", r, f.Services[i], remedy)
	}
	if i := slices.IndexFunc(f.Nodes, r.Contains); i >= 0 {
		return fmt.Errorf("the range %s of pods contains the address of a node, %s: %s", r, f.Nodes[i], remedy)
	}
	return nil
}

// candidates are rarely used private ranges (RFC 1918, RFC 6598). The first is weave's default.
var candidates = []string{"10.32.0.0/12", "10.176.0.0/12", "10.208.0.0/12", "100.80.0.0/12", "172.24.0.0/14", "192.168.128.0/18"}

// Choose returns the cluster's configured range of pods, or else an unused one.
func (f Facts) Choose() (netip.Prefix, error) {
	if f.Pods.IsValid() {
		return f.Pods, f.Check(f.Pods)
	}
	var last error
	for _, text := range candidates {
		r := netip.MustParsePrefix(text)
		if last = f.Check(r); last != nil {
			continue
		}
		if f.Routes == nil || f.Routes(r) == "" {
			return r, nil
		}
		last = fmt.Errorf("this node has a route into %s: choose a range that is free on all nodes in the ConfigMap weave, or by --ipalloc-range", r)
	}
	return netip.Prefix{}, last
}

// cover guesses the range that the nodes' podCIDRs were cut from: the smallest one from /16 to /8 that contains them all. It is at least a
// /16 because only the podCIDRs of existing nodes are visible.
func cover(parts []netip.Prefix) netip.Prefix {
	if len(parts) == 0 {
		return netip.Prefix{}
	}
	return widen(parts, min(parts[0].Bits(), 16), 8)
}

// widen returns the range around parts[0] with the longest prefix that contains all parts. The length is at most longest, and is not
// reduced below shortest.
func widen(parts []netip.Prefix, longest, shortest int) netip.Prefix {
	r := netip.PrefixFrom(parts[0].Addr(), longest).Masked()
	for _, p := range parts {
		for r.Bits() > shortest && !r.Contains(p.Addr()) {
			r = netip.PrefixFrom(r.Addr(), r.Bits()-1).Masked()
		}
	}
	return r
}

// kubeadmSubnets returns the subnets in kubeadm's ClusterConfiguration. It returns none if the text is not valid.
func kubeadmSubnets(text string) (pods, services []netip.Prefix) {
	var config struct {
		Networking struct {
			PodSubnet     string `yaml:"podSubnet"`
			ServiceSubnet string `yaml:"serviceSubnet"`
		}
	}
	_ = yaml.Unmarshal([]byte(text), &config)
	return parsePrefixes(strings.Split(config.Networking.PodSubnet, ",")), parsePrefixes(strings.Split(config.Networking.ServiceSubnet, ","))
}

// parsePrefixes returns the valid prefixes of a list, masked.
func parsePrefixes(texts []string) (out []netip.Prefix) {
	for _, text := range texts {
		if p, err := netip.ParsePrefix(strings.TrimSpace(text)); err == nil {
			out = append(out, p.Masked())
		}
	}
	return out
}

// podRanges returns a node's podCIDRs of both families.
func podRanges(n *kubernetes.Node) []netip.Prefix {
	return parsePrefixes(append([]string{n.Spec.PodCIDR}, n.Spec.PodCIDRs...))
}

// first4 returns the first IPv4 range of a list.
func first4(list []netip.Prefix) netip.Prefix {
	for _, p := range list {
		if p.Addr().Is4() {
			return p
		}
	}
	return netip.Prefix{}
}
