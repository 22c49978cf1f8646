package observe

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/internal/node/observe/flows"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/tun"
)

// describeContainers adds the containers' interfaces to a description. The part for names has added those before.
func (ps *Parts) describeContainers(_ context.Context, d *api.Description) {
	d.Attached = ps.wiring.Ports.Count()
	if !d.Wants(api.WithContainers) {
		return
	}
	known := ps.addresses.Catalogue.List()
	for _, p := range ps.wiring.Ports.All() {
		e := ps.policies.Roster.Endpoint(p.OwnerID())
		d.Containers = append(d.Containers, api.Interface{
			ID: p.OwnerID(), Name: cmp.Or(ps.inventory.Records.NameOf(p.ID), nameOfNamespace(p, d.Names)), Network: networkOf(p, known),
			Segment: p.Segment, MAC: p.MAC.String(), Addresses: p.Addresses, Health: ps.names.Health.Of(p.OwnerID()),
			Service: flows.ServiceOf(e.ID, ps.policies.WorkloadOf(e.Labels), e.Names, e.Labels),
			Healthy: ps.names.Health.Healthy(p.OwnerID()),
		})
	}
}

// nameOfNamespace returns a name for a port that no engine has named. A registered name says more than a PID or a path.
func nameOfNamespace(p ports.Port, names []api.HostedName) string {
	if p.Target.Kind != runtime.ByName {
		owner := p.OwnerID()
		if at := slices.IndexFunc(names, func(n api.HostedName) bool { return n.Owner == owner }); at >= 0 {
			label, _, _ := strings.Cut(names[at].Name, ".")
			return label
		}
	}
	return cmp.Or(p.Target.Text, p.ID)
}

// networkOf returns the name of a port's network.
func networkOf(p ports.Port, known networks.List) string {
	var first netip.Addr
	if len(p.Addresses) > 0 {
		first = p.Addresses[0].Addr()
	}
	return known.NameAt(p.Segment, first)
}

// describeSwitch adds the switch's counters and its table to a description.
func (ps *Parts) describeSwitch(_ context.Context, d *api.Description) {
	d.Spoofed = ps.spoofed()
	if d.Wants(api.WithTopology) {
		v := ps.cluster.Mesh.View.Load()
		d.Router.Interface = ps.interfaceText()
		d.Router.CaptureStats = ps.captureStats()
		d.Router.MACs = ps.macs(v, cluster.Nicknames(v))
	}
}

func (ps *Parts) interfaceText() string {
	if ps.plane.Tap == nil {
		return "a TAP in each container"
	}
	if ps.plane.Tap.Offloads() {
		return ps.plane.Tap.Name() + " (via TAP with offloads)"
	}
	return ps.plane.Tap.Name() + " (via TAP)"
}

func (ps *Parts) captureStats() map[string]int {
	s := ps.tapStats()
	stats := map[string]int{
		"PacketsReceived": int(s.ReadPackets),
		"PacketsSent":     int(s.WrittenPackets),
		"PacketsDropped":  int(s.DroppedFull + s.DroppedDown + s.DroppedRefused),
		"Queues":          ps.Cfg.Queues,
		"QueueLength":     tun.DefaultTxQueueLen, // packets
	}
	for _, sock := range ps.plane.Data.Sockets[0] {
		if sock != nil { // bytes, as the kernel granted them
			stats["ReceiveBuffer"] = sock.Stats().RecvBuffer
			stats["SendBuffer"] = sock.Stats().SendBuffer
		}
	}
	return stats
}

// tapStats returns the sum of all TAP devices' counters.
func (ps *Parts) tapStats() tun.Stats {
	if ps.plane.Tap != nil {
		return ps.plane.Tap.Stats()
	}
	return ps.wiring.Rootless.Stats()
}

// macs lists the switch's MAC table, with the peer for each address.
func (ps *Parts) macs(v *peer.View, nicks map[peer.Name]string) []api.MAC {
	t := ps.plane.Data.Table.Load()
	var out []api.MAC
	for _, e := range ps.plane.Data.Switch.MACs() {
		at := v.Self.Name
		if r := t.Remote(e.Port); r != nil {
			at = r.Name
		}
		out = append(out, api.MAC{
			Mac: e.MAC.String(), Name: at.String(), NickName: nicks[at],
			LastSeen: ps.plane.Data.Started.Add(time.Duration(e.Seen) * time.Second).Round(time.Second),
		})
	}
	return out
}

// spoofed returns the number of containers' frames that were dropped for a forged source address.
func (ps *Parts) spoofed() uint64 {
	count := ps.plane.Data.Counters.Drops[datapath.DropSpoofed].N.Load()
	if ps.plane.Bridge != nil {
		count += ps.plane.Bridge.Spoofed()
	}
	return count
}
