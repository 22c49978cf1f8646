package addon

import (
	"fmt"
	"net/netip"
	"strings"

	"weave.example/weave/runtime/kubernetes"
)

// Facts are what a range for pods has to respect.
type Facts struct {
	Services []netip.Prefix // of the cluster's services
	Nodes    []netip.Addr
	Routes   func(netip.Prefix) string // finds a route of this node into a range; "": it has none
	Pods     netip.Prefix              // what the cluster expects pods to have; invalid: nothing
	V6       Facts6
}

// Check says what a range for pods collides with.
func (f Facts) Check(r netip.Prefix) error {
	for _, s := range f.Services {
		if s.Overlaps(r) {
			return fmt.Errorf("the range %s of pods overlaps that of services, %s: choose another in the ConfigMap weave, or by --ipalloc-range", r, s)
		}
	}
	for _, n := range f.Nodes {
		if r.Contains(n) {
			return fmt.Errorf("the range %s of pods contains the address of a node, %s: choose another in the ConfigMap weave, or by --ipalloc-range", r, n)
		}
	}
	return nil
}

// candidates are private ranges (RFC 1918, RFC 6598) that few use; the first is weave's usual one.
var candidates = []string{"10.32.0.0/12", "10.176.0.0/12", "10.208.0.0/12", "100.80.0.0/12", "172.24.0.0/14", "192.168.128.0/18"}

// Choose finds a range for pods: the one that the cluster expects, or else one that nobody uses.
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

// cover is the smallest range that has all of a list in it, but no larger than a /16: a cluster hands out parts of one such range, of
// which only those of present nodes are seen.
func cover(parts []netip.Prefix) netip.Prefix {
	if len(parts) == 0 {
		return netip.Prefix{}
	}
	r := netip.PrefixFrom(parts[0].Addr(), min(parts[0].Bits(), 16)).Masked()
	for _, p := range parts {
		for r.Bits() > 8 && !r.Contains(p.Addr()) {
			r = netip.PrefixFrom(r.Addr(), r.Bits()-1).Masked()
		}
	}
	return r
}

// setting finds a key of kubeadm's configuration, which is YAML: podSubnet and serviceSubnet are lines of their own.
func setting(yaml, key string) []netip.Prefix {
	var out []netip.Prefix
	for line := range strings.Lines(yaml) {
		name, value, found := strings.Cut(strings.TrimSpace(line), ":")
		if !found || name != key {
			continue
		}
		for part := range strings.SplitSeq(strings.Trim(strings.TrimSpace(value), `"'`), ",") {
			if p, err := netip.ParsePrefix(strings.TrimSpace(part)); err == nil {
				out = append(out, p.Masked())
			}
		}
	}
	return out
}

// podRange is the IPv4 range that the cluster gives a node for its pods, if it does.
func podRange(n *kubernetes.Node) netip.Prefix { return first4(podRanges(n)) }

// podRanges are those of both families.
func podRanges(n *kubernetes.Node) []netip.Prefix {
	var all []netip.Prefix
	for _, text := range append([]string{n.Spec.PodCIDR}, n.Spec.PodCIDRs...) {
		if p, err := netip.ParsePrefix(text); err == nil {
			all = append(all, p.Masked())
		}
	}
	return all
}

// first4 is the first IPv4 range of a list.
func first4(list []netip.Prefix) netip.Prefix {
	for _, p := range list {
		if p.Addr().Is4() {
			return p
		}
	}
	return netip.Prefix{}
}
