package node

import (
	"context"
	"maps"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/internal/node/observe/flows"
	"weave.example/weave/internal/node/observe/trace"
	"weave.example/weave/peer"
)

// openFlows lets this host record its flows, and list those of all hosts.
func (n *node) openFlows(_ context.Context, p *part) error {
	host := flows.Host{
		Source: n.dp, Policy: n.policy.InForce, Owners: n.known.Owners, Outdated: n.policy.Outdated(), Listening: n.listening,
		Hosts: func() int { return len(n.mesh.View.Load().Peers) },
		Networks: func() func(members.Place) string {
			known := n.catalogue.List()
			return func(at members.Place) string { return known.NameAt(at.Segment, at.Addr) }
		},
	}
	if n.bridge != nil {
		host.Source = n.bridge
	}
	collector := &flows.Collector{
		Open: n.calls.Open, Members: n.hosts, Directory: n.known.Directory,
		Catalogue: n.surveyCatalogue,
	}
	if n.pods != nil {
		n.bridge.ObserveAfterNAT()
		host.PodsDeny, host.Services, host.Owners = n.pods.Denies, n.pods.Services, n.ownersWithWorkloads
		collector.Services, collector.Directory = n.pods.Services, n.directoryWithWorkloads
	}
	recorder := flows.NewRecorder(host)
	n.calls.Handle(flows.Method, recorder.Serve)
	p.describe = recorder.Describe
	p.loop(answer, "record denials", recorder.Run)
	p.operations = []api.Handler{api.WatchFlows.By(collector.WatchFlows), api.ListKnownEnds.By(n.knownEnds), api.Query(api.GetCluster, n.cluster)}
	return nil
}

// knownEnds implements api.ListKnownEnds.
func (n *node) knownEnds(_ context.Context, q api.KnownEndsRequest) ([]api.KnownEnd, error) {
	all := n.known.Known()
	for i, e := range all {
		all[i].Workload = n.workloadOf(e.Labels)
	}
	return flows.KnownEnds(all, q.Label), nil
}

// hosts returns the nicknames of the reachable hosts, and of those that are down but own addresses. A call to the latter fails at once.
func (n *node) hosts() map[peer.Name]string {
	nicks := n.rangeOwners()
	maps.Copy(nicks, nicknames(n.mesh.View.Load()))
	return nicks
}

// listening implements flows.Host.Listening.
func (n *node) listening(ctx context.Context, at members.Place) map[uint16]bool {
	for _, p := range n.ports.All() {
		if p.Segment == at.Segment && slices.ContainsFunc(p.Addresses, func(a netip.Prefix) bool { return a.Addr() == at.Addr }) {
			return trace.Listening(ctx, n.ports, p)
		}
	}
	return nil
}
