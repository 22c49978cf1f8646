package node

import (
	"context"
	"net/netip"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/podpolicies"
	"weave.example/weave/internal/node/policies"
	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/netlink/firewall"
	"weave.example/weave/stack/filter"
)

// openPods sets up the enforcement of Kubernetes network policies. Outside a cluster it removes the rules of an earlier daemon.
func (n *node) openPods() (err error) {
	if n.bridge == nil {
		return nil
	}
	if n.cfg.Pods.Node != "" {
		n.pods, err = podpolicies.Open(n.bridge, n.cfg.Pods.API, n.cfg.Pods.Node, n.log.With("part", "network policies"))
		if err == nil && n.ipam != nil {
			n.ipam.AvoidPods(n.pods.FollowAddresses, n.cfg.Pods.Only)
		}
		return err
	}
	for _, name := range firewall.PodPolicies {
		if err := n.bridge.SetPodPolicy(name, nil); err != nil {
			n.log.Warn("network policies of Kubernetes may be left behind", "err", err)
		}
	}
	return nil
}

// awaitPods implements api.Pods. Its Loop is nil outside a cluster.
type awaitPods struct{ *podpolicies.Loop }

func (a awaitPods) AwaitPod(ctx context.Context, pod api.PodAddresses) error {
	if a.Loop == nil {
		return nil
	}
	return a.Loop.AwaitPod(ctx, pod)
}

// bothPolicies implements api.Policies. It combines weave's policy with Kubernetes network policies.
type bothPolicies struct {
	*policies.Loop
	pods *podpolicies.Loop
}

// PolicyStatus implements api.Policies.
func (b bothPolicies) PolicyStatus(ctx context.Context) (api.PolicyStatus, error) {
	s, err := b.Loop.PolicyStatus(ctx)
	if err == nil {
		pods := b.pods.Status()
		s.Pods = &pods
	}
	return s, err
}

// TestPolicy implements api.Policies. It also accepts pods as NAMESPACE/NAME.
func (b bothPolicies) TestPolicy(ctx context.Context, from, to, service string) (api.PolicyVerdict, error) {
	ends := [2]string{b.address(from, to), b.address(to, from)}
	v, err := b.Loop.TestPolicy(ctx, ends[0], ends[1], service)
	if err != nil {
		return v, err
	}
	var proto uint8
	var port uint16
	if service != "" {
		if proto, port, err = filter.ParseService(service); err != nil {
			return v, api.BadRequest(err.Error())
		}
	}
	src, _ := netip.ParseAddr(v.From.Address) // valid: formatted by TestPolicy above
	dst, _ := netip.ParseAddr(v.To.Address)
	for _, said := range b.pods.Explain(src, dst, proto, port) {
		one := api.PodVerdict{Direction: said.Direction.String(), Pod: said.Pod.String(), Allowed: said.Allowed}
		for _, k := range said.Policies {
			one.Policies = append(one.Policies, k.String())
		}
		v.Pods = append(v.Pods, one)
		v.Allowed = v.Allowed && one.Allowed
	}
	return v, nil
}

// address resolves NAMESPACE/NAME to an address of the pod, preferably in the family of other. It returns other names unchanged.
func (b bothPolicies) address(text, other string) string {
	of := func(text string) []netip.Addr {
		space, name, is := strings.Cut(text, "/")
		if a, err := netip.ParseAddr(text); err == nil {
			return []netip.Addr{a.Unmap()}
		}
		if !is {
			return nil
		}
		return b.pods.Addresses(kubernetes.Key{Namespace: space, Name: name})
	}
	own, theirs := of(text), of(other)
	for _, a := range own {
		for _, o := range theirs {
			if a.Is4() == o.Is4() {
				return a.String()
			}
		}
	}
	if len(own) > 0 {
		return own[0].String()
	}
	return text
}
