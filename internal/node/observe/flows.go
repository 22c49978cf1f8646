package observe

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/internal/node/observe/flows"
	"weave.example/weave/internal/node/observe/trace"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/stack/filter"
)

// openFlows lets this host record its flows, and list those of all hosts.
func (ps *Parts) openFlows(_ context.Context, p *part.Part) error {
	host := flows.Host{
		Source: ps.plane.Data, Policy: ps.policies.Enforcer.InForce, Owners: ps.addresses.Members.Owners,
		Outdated: ps.policies.Enforcer.Outdated(), Listening: ps.listening,
		Hosts: func() int { return len(ps.cluster.Mesh.View.Load().Peers) },
		Networks: func() func(members.Place) string {
			known := ps.addresses.Catalogue.List()
			return func(at members.Place) string { return known.NameAt(at.Segment, at.Addr) }
		},
	}
	if ps.plane.Bridge != nil {
		host.Source = ps.plane.Bridge
	}
	collector := &flows.Collector{
		Open: ps.cluster.Calls.Open, Members: ps.addresses.Hosts, Directory: ps.addresses.Members.Directory,
		Catalogue: ps.surveyCatalogue,
	}
	if ps.policies.Pods != nil {
		ps.plane.Bridge.ObserveAfterNAT()
		host.PodsDeny = ps.policies.Pods.Denies
		host.Services = ps.policies.Pods.Services
		host.Owners = ps.ownersWithWorkloads
		collector.Services = ps.policies.Pods.Services
		collector.Directory = ps.directoryWithWorkloads
	}
	recorder := flows.NewRecorder(host)
	ps.cluster.Calls.Handle(flows.Method, recorder.Serve)
	p.Describe = recorder.Describe
	p.Loop(part.Answer, "record denials", recorder.Run)
	p.Operations = []api.Handler{
		api.WatchFlows.By(collector.WatchFlows), api.ListKnownEnds.By(ps.knownEnds), api.Query(api.GetCluster, ps.kubernetes),
	}
	return nil
}

// knownEnds implements api.ListKnownEnds.
func (ps *Parts) knownEnds(_ context.Context, q api.KnownEndsRequest) ([]api.KnownEnd, error) {
	all := ps.addresses.Members.Known()
	for i, e := range all {
		all[i].Workload = ps.policies.WorkloadOf(e.Labels)
	}
	return flows.KnownEnds(all, q.Label), nil
}

// listening implements flows.Host.Listening.
func (ps *Parts) listening(ctx context.Context, at members.Place) map[uint16]bool {
	for _, p := range ps.wiring.Ports.All() {
		if p.Segment == at.Segment && slices.ContainsFunc(p.Addresses, func(a netip.Prefix) bool { return a.Addr() == at.Addr }) {
			return trace.Listening(ctx, ps.wiring.Ports, p)
		}
	}
	return nil
}

// kubernetes implements api.GetCluster.
func (ps *Parts) kubernetes(ctx context.Context) (c *api.Cluster, err error) {
	if ps.policies.Pods == nil {
		return nil, nil
	}
	c = new(api.Cluster)
	for _, network := range ps.surveyCatalogue().Networks {
		for _, text := range network.Subnets {
			if p, err := netip.ParsePrefix(text); err == nil {
				c.Subnets = append(c.Subnets, p)
			}
		}
	}
	if c.Services, err = ps.policies.Pods.Services(); err == nil {
		c.Workloads, err = ps.policies.Pods.Workloads(ctx)
	}
	return c, err
}

// ownersWithWorkloads is members.Table.Owners in a cluster.
func (ps *Parts) ownersWithWorkloads(places map[members.Place]bool, since time.Time) map[members.Place]*filter.Endpoint {
	owners := ps.addresses.Members.Owners(places, since)
	for _, e := range owners {
		e.Workload = ps.policies.WorkloadOf(e.Labels)
	}
	return owners
}

// directoryWithWorkloads is members.Table.Directory in a cluster.
func (ps *Parts) directoryWithWorkloads() *directory.Directory {
	d := *ps.addresses.Members.Directory()
	d.Entries = slices.Clone(d.Entries)
	for i, e := range d.Entries {
		if w := ps.policies.WorkloadOf(e.Labels); w != "" {
			d.Entries[i].Service = w
		}
	}
	return &d
}
