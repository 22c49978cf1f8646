package policies

import (
	"context"
	"errors"

	"github.com/prometheus/client_golang/prometheus"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/internal/node/wiring"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime/netlink/firewall"
	"weave.example/weave/stack/policy"
)

// Parts are the parts that enforce policies.
type Parts struct {
	*part.Daemon
	plane     *dataplane.Parts
	cluster   *cluster.Parts
	inventory *inventory.Parts
	addresses *addresses.Parts
	names     *names.Parts
	clients   func() []Client

	Roster   *Roster
	Pods     *PodEnforcer // nil unless Kubernetes network policies are enforced
	Enforcer *Enforcer
	Judge    Judge // asks both enforcers
}

// Open restores the policies and enforces them. clients returns the WireGuard clients that a policy can name.
func Open(ctx context.Context, d *part.Daemon, plane *dataplane.Parts, c *cluster.Parts, w *wiring.Parts, inv *inventory.Parts,
	a *addresses.Parts, n *names.Parts, clients func() []Client,
) (*Parts, error) {
	ps := &Parts{Daemon: d, plane: plane, cluster: c, inventory: inv, addresses: a, names: n, clients: clients}
	ps.Roster = &Roster{
		Ports: w.Ports, Records: inv.Records, Residents: inv.Residents, Names: n.Server, NamesOf: n.Registrar.Of, StateOf: ps.stateOf,
	}
	root := plane.Bridge != nil
	kubernetes := d.Cfg.Pods.Node != ""
	return ps, d.Open(ctx,
		part.If(root && kubernetes, "follow Kubernetes network policies", ps.openPods),
		part.If(root && !kubernetes, "remove Kubernetes network policies", ps.removePodRules),
		part.Always("load the policy", ps.openPolicy),
	)
}

// stateOf returns the state that other hosts learn of a container.
func (ps *Parts) stateOf(id string) string {
	if ps.names.Claims.IsCopy(id) {
		return policy.StateCopy
	}
	return ps.names.Health.State(id)
}

// openPolicy restores the saved policy and enforces it.
func (ps *Parts) openPolicy(_ context.Context, p *part.Part) error {
	ps.Enforcer = openEnforcer(Config{
		Name: ps.Name, Store: ps.Store, Mesh: ps.cluster.Mesh, Bridge: ps.plane.Bridge, Data: ps.plane.Data, Ends: ps.Roster,
		Table: ps.addresses.Members, Clients: ps.clients, Hosts: ps.addresses.Hosts, Choose: ps.names.Chooser(),
		Guard: ps.Roster.Ports.Guard, Policed: ps.inventory.Residents.SetPoliced, Remember: len(ps.Cfg.Discovery) > 0,
	}, ps.Log.With("part", "policy"))
	ps.names.OnChange(ps.Enforcer.Touch)
	ps.inventory.Residents.OnPut(func(id string) { ps.Enforcer.Touch(id) })
	ps.names.Health.OnChange(func(_ context.Context, id string) error {
		ps.Enforcer.Touch(id)
		return nil
	})
	ps.Judge = ps.Enforcer
	if ps.Pods != nil {
		ps.Judge = ps.Pods.With(ps.Enforcer)
	}
	p.Loop(part.Decide, "enforce the policy", ps.Enforcer.Run)
	p.Do(part.Answer, func(context.Context) { ps.Enforcer.UseCalls(ps.cluster.Calls) })
	p.Warnings = ps.Enforcer.Warnings
	p.Operations = ps.Enforcer.Operations(ps.Judge)
	p.Metrics = []prometheus.Collector{Metrics{Loop: ps.Enforcer}}
	p.Describe = func(ctx context.Context, d *api.Description) {
		d.AddDoubles(ps.Name.String(), ps.addresses.Members.LastingDoubles())
		ps.Enforcer.Describe(ctx, d)
	}
	return nil
}

// openPods opens the enforcement of Kubernetes network policies.
func (ps *Parts) openPods(_ context.Context, p *part.Part) (err error) {
	if ps.Pods, err = openPods(ps.plane.Bridge, ps.Cfg.Pods.API, ps.Cfg.Pods.Node, ps.Log.With("part", "network policies")); err != nil {
		return err
	}
	ps.plane.Bridge.ExpectPodPolicies()
	if ps.addresses.Allocator != nil {
		ps.addresses.Allocator.AvoidPods(ps.Pods.FollowAddresses, ps.Cfg.Pods.Only)
	}
	for _, pod := range ps.Roster.Pods() { // the cluster may not list their addresses yet
		ps.Pods.Restore(pod)
	}
	p.Loop(part.Decide, "follow Kubernetes network policies", ps.Pods.Run)
	p.Operations = ps.Pods.Operations()
	p.Describe = ps.Pods.Describe
	p.Metrics = []prometheus.Collector{PodMetrics{Loop: ps.Pods}}
	return nil
}

// removePodRules removes the network policies that an earlier daemon has enforced.
func (ps *Parts) removePodRules(ctx context.Context, _ *part.Part) error {
	_ = failure.Try(ctx, ps.Log, func() (err error) {
		for _, name := range firewall.PodPolicies {
			err = errors.Join(err, ps.plane.Bridge.SetPodPolicy(name, nil))
		}
		return err
	}, "cannot remove the network policies of Kubernetes; they may still drop packets")
	return nil
}

// WorkloadOf returns filter.Endpoint.Workload for the container with these labels.
func (ps *Parts) WorkloadOf(labels map[string]string) string {
	if ps.Pods == nil {
		return ""
	}
	return ps.Pods.WorkloadOf(labels)
}
