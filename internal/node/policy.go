package node

import (
	"context"
	"errors"

	"github.com/prometheus/client_golang/prometheus"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/policies"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/peer/clients"
	"weave.example/weave/runtime/netlink/firewall"
)

// openPolicy restores the saved policy and enforces it.
func (n *node) openPolicy(_ context.Context, p *part) error {
	n.policy = policies.OpenEnforcer(policies.Config{
		Name: n.memory.Name, Store: n.store, Mesh: n.mesh, Bridge: n.bridge, Data: n.dp, Ends: n.roster, Table: n.known,
		Clients: n.policyClients, Hosts: n.hosts, Choose: n.chooser(), Policed: n.residents.SetPoliced, Remember: len(n.cfg.Discovery) > 0,
	}, n.log.With("part", "policy"))
	n.onChange(n.policy.Touch)
	n.residents.OnPut(func(id string) { n.policy.Touch(id) })
	n.health.OnChange(func(_ context.Context, id string) error {
		n.policy.Touch(id)
		return nil
	})
	if n.judge = n.policy; n.pods != nil {
		n.judge = n.pods.With(n.policy)
	}
	p.loop(decide, "enforce the policy", n.policy.Run)
	p.loop(decide, "apply the policy to clients", func(ctx context.Context) error {
		return n.clients.Follow(ctx, func([]clients.Status) { n.policy.Wake() })
	})
	p.do(answer, func(context.Context) { n.policy.UseCalls(n.calls) })
	p.warnings = n.policy.Warnings
	p.operations = n.policy.Operations(n.judge)
	p.metrics = []prometheus.Collector{policies.Metrics{Loop: n.policy}}
	p.describe = func(ctx context.Context, d *api.Description) {
		d.AddDoubles(n.memory.Name.String(), n.known.LastingDoubles())
		n.policy.Describe(ctx, d)
	}
	return nil
}

// onChange subscribes to the changes of owners' ports, records, members and names.
func (n *node) onChange(f func(ownerIDs ...string)) {
	n.ports.OnChange(func(ownerID string) { f(ownerID) })
	n.records.OnChange(func(ownerID string) { f(ownerID) })
	n.residents.OnChange(f)
	if n.names != nil {
		n.names.OnChange(func(ids ...string) {
			f(ids...)
			for _, id := range ids {
				if owner := n.residents.OwnerOf(id); owner != "" && owner != id {
					f(owner)
				}
			}
		})
	}
}

// openPods opens the enforcement of Kubernetes network policies.
func (n *node) openPods(_ context.Context, p *part) (err error) {
	if n.pods, err = policies.OpenPods(n.bridge, n.cfg.Pods.API, n.cfg.Pods.Node, n.log.With("part", "network policies")); err != nil {
		return err
	}
	n.bridge.ExpectPodPolicies()
	if n.ipam != nil {
		n.ipam.AvoidPods(n.pods.FollowAddresses, n.cfg.Pods.Only)
	}
	for _, pod := range n.roster.Pods() { // the cluster may not list their addresses yet
		n.pods.Restore(pod)
	}
	p.loop(decide, "follow Kubernetes network policies", n.pods.Run)
	p.operations, p.describe, p.metrics = n.pods.Operations(), n.pods.Describe, []prometheus.Collector{policies.PodMetrics{Loop: n.pods}}
	return nil
}

// removePodRules removes the network policies that an earlier daemon has enforced.
func (n *node) removePodRules(ctx context.Context, _ *part) error {
	_ = failure.Try(ctx, n.log, func() (err error) {
		for _, name := range firewall.PodPolicies {
			err = errors.Join(err, n.bridge.SetPodPolicy(name, nil))
		}
		return err
	}, "cannot remove the network policies of Kubernetes; they may still drop packets")
	return nil
}
