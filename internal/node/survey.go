package node

import (
	"weave.example/weave/internal/node/calls"
	"weave.example/weave/internal/node/survey"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
)

// openCalls opens the calls between hosts, and the parts that use them.
func (n *node) openCalls() error {
	n.calls = calls.New(n.memory.Identity, calls.Mesh{View: n.mesh.View.Load, Send: n.mesh.Submit})
	n.mesh.Subscribe(peer.ChannelCalls, n.calls.Receive)
	n.openSurvey()
	n.openCapture()
	n.openTrace()
	n.openAllHosts()
	return nil
}

func (n *node) openSurvey() {
	host := survey.Host{
		Calls: n.calls, View: n.mesh.View.Load, Describe: n.describe, Count: n.count, Catalogue: n.describeCatalogue, Members: n.rangeOwners,
		Meter: func() func() { return func() {} },
	}
	if n.bridge != nil {
		host.Meter = n.bridge.Meter
	}
	s := survey.New(host)
	n.survey = s
	n.mesh.Watchers = append(n.mesh.Watchers, s.ViewChanged)
	portChanged := n.ports.Changed
	n.ports.Changed = func(ownerID string) { portChanged(ownerID); s.Changed() }
	if n.names != nil {
		namesChanged := n.names.Changed
		n.names.Changed = func(ownerIDs ...string) { namesChanged(ownerIDs...); s.Changed() }
	}
}

// rangeOwners returns the nicknames of the hosts that own a part of the address range. They keep it while they are down.
func (n *node) rangeOwners() map[peer.Name]string {
	owners := map[peer.Name]string{}
	if n.ipam != nil {
		for _, s := range n.ipam.View().Segments {
			owners[s.Owner] = s.Nickname
		}
	}
	return owners
}

// count reads the counters of containers, peers and clients.
func (n *node) count() survey.Counts {
	counts := survey.Counts{}
	for p, t := range n.ports.Traffic() {
		counts[survey.Counter{Container: p.OwnerID(), Segment: p.Segment}] = t
	}
	for r := range n.dp.Table.Load().Remotes.All() {
		counts[survey.Counter{Peer: r.Name.String()}] = runtime.Traffic{Sent: r.Sent.Bytes.Load(), Received: r.Received.Bytes.Load()}
	}
	if n.bridge != nil {
		metered := n.bridge.Metered()
		for name, r := range n.sessions.Reports.Read() {
			if r.Kernel.IsValid() && metered != nil {
				counts[survey.Counter{Peer: name.String(), Kernel: true}] = r.KernelTraffic(metered)
			}
		}
	}
	for name, t := range n.clients.Traffic() {
		counts[survey.Counter{Client: name}] = t
	}
	return counts
}
