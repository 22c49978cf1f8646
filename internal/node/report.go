package node

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/paths"
	"weave.example/weave/peer"
	"weave.example/weave/tun"
)

// Report returns the data for `weave status` and `weave report`. It reads published snapshots and waits for no loop.
func (n *node) Report() api.Report {
	r := api.Report{Ready: n.ready.Load(), Version: api.Version}
	v := n.mesh.View.Load()
	if v == nil {
		return r
	}
	nicks := nicknames(v)
	r.Router.Mesh = n.meshReport(v, nicks)
	r.Router.PasswordWarnings = passwords{n.secrets, n.clients}.Warnings()
	r.Router.Interface = n.interfaceText()
	if n.guard != nil {
		r.Router.Interference = n.guard.Interference()
	}
	r.Router.CaptureStats = n.captureStats()
	r.Router.MACs = n.macs(v, nicks)
	r.Router.TrustedSubnets = api.Texts(n.cfg.TrustedSubnets)
	if n.ipam != nil {
		r.IPAM = n.ipam.Report()
	}
	if n.names != nil {
		r.DNS = n.names.Report()
	}
	if n.proxy != nil {
		r.Proxy = n.proxy.Report()
	}
	r.Runtime = n.containers.Report()
	r.Containers, r.Networks = n.ports.Count(), n.networksReport(nicks)
	r.Services = n.exposure.Services.ListServices()
	r.Policy = n.policy.Shown.Load()
	r.Spoofed = n.spoofed()
	if err := n.store.Fault(); err != nil {
		r.DiskFault = err.Error()
	}
	return r
}

func nicknames(v *peer.View) map[peer.Name]string {
	nicks := make(map[peer.Name]string, len(v.Peers))
	for _, p := range v.Peers {
		nicks[p.Name] = p.Nickname
	}
	return nicks
}

func (n *node) networksReport(nicks map[peer.Name]string) (out []api.NetworkStatus) {
	for _, s := range n.catalogue.List() {
		one := api.NetworkStatus{Name: s.Name, Fault: s.Fault}
		for _, subnet := range commonOf(s.Network).Subnets {
			one.Subnets = append(one.Subnets, subnet.Prefix.String())
		}
		for name, count := range s.Use {
			host, known := nicks[name]
			if !known {
				host = name.String()
			}
			one.Containers, one.Hosts = one.Containers+count, append(one.Hosts, fmt.Sprintf("%s(%d)", host, count))
		}
		slices.Sort(one.Hosts)
		out = append(out, one)
	}
	return out
}

func (n *node) meshReport(v *peer.View, nicks map[peer.Name]string) api.Mesh {
	m := api.Mesh{
		Protocol: "weave", ProtocolMinVersion: peer.MinProtocol, ProtocolMaxVersion: peer.MaxProtocol,
		Encryption: n.sessions.Sealed(), Cipher: n.cfg.Cipher, PeerDiscovery: !n.cfg.NoDiscovery,
		Name: v.Self.Name.String(), NickName: v.Self.Nickname, Port: n.cfg.Port,
		TerminationCount: int(v.Counters.Terminations), CloneOf: v.CloneOf, Targets: append([]string{}, v.Targets...),
	}
	routes := v.Routes()
	for _, p := range v.Peers {
		m.Peers = append(m.Peers, peerReport(p, nicks))
		if r, ok := routes[p.Name]; ok {
			m.UnicastRoutes = append(m.UnicastRoutes, api.UnicastRoute{Dest: p.Name.String(), Via: r.Via.String()})
		}
		if len(v.Peers) > maxBroadcastRoutes {
			continue
		}
		if to, ok := v.Broadcast(p.Name); ok {
			m.BroadcastRoutes = append(m.BroadcastRoutes, api.BroadcastRoute{Source: p.Name.String(), Via: api.Texts(to)})
		}
	}
	reports := n.sessions.Reports.Read()
	linked := map[peer.Name]bool{}
	for _, c := range v.Connections {
		out := connReport(c, n.sessions.Sealed())
		if p, ok := reports[c.Peer]; ok {
			linked[c.Peer] = true
			shown := p.Show(c.Peer, nicks)
			out.Path = &shown
		}
		m.Connections = append(m.Connections, out)
	}
	for _, p := range v.Peers {
		if r, ok := reports[p.Name]; ok && !linked[p.Name] {
			m.Paths = append(m.Paths, r.Show(p.Name, nicks))
		}
	}
	carried := n.mesh.Carried()
	for _, name := range slices.SortedFunc(maps.Keys(carried), peer.Name.Compare) {
		if carried[name] && v.Peer(name) == nil {
			m.Paths = append(m.Paths, api.Path{Name: name.String(), NickName: n.sessions.Fast.Carried.Nickname(name), Kind: api.PathKernel, Reason: paths.TextSilent})
		}
	}
	return m
}

// maxBroadcastRoutes is the largest number of peers for which broadcast routes are reported. Each needs a shortest-path tree.
const maxBroadcastRoutes = 128

func peerReport(p *peer.PeerView, nicks map[peer.Name]string) api.Peer {
	out := api.Peer{
		Name: p.Name.String(), NickName: p.Nickname, UID: p.Incarnation, Version: p.Version,
		Connections: []api.PeerConnection{},
	}
	for c := range p.Connections.All() {
		out.Connections = append(out.Connections, api.PeerConnection{
			Name: c.Peer.String(), NickName: nicks[c.Peer], Address: c.Address,
			Outbound: c.Outbound, Established: c.Established,
		})
	}
	return out
}

func connReport(c peer.ConnView, password bool) api.Connection {
	out := api.Connection{Address: c.Address, Outbound: c.Outbound, State: string(c.State), Info: c.Info}
	if c.Peer.IsZero() {
		return out
	}
	overlay := cmp.Or(c.Attrs.Name, "none")
	remote := fmt.Sprintf("%s(%s)", c.Peer, c.Nickname)
	out.Info = api.ConnectionInfo(password, c.Attrs.Encrypted, overlay, remote)
	out.Attrs = map[string]any{"name": overlay}
	if c.Attrs.MTU != 0 {
		out.Attrs["mtu"] = c.Attrs.MTU
	}
	if password {
		out.Attrs["encrypted"] = c.Attrs.Encrypted
	}
	return out
}

func (n *node) interfaceText() string {
	if n.tap == nil {
		return "a TAP in each container"
	}
	if n.tap.Offloads() {
		return n.tap.Name() + " (via TAP with offloads)"
	}
	return n.tap.Name() + " (via TAP)"
}

func (n *node) captureStats() map[string]int {
	s := n.tapStats()
	stats := map[string]int{
		"PacketsReceived": int(s.ReadPackets),
		"PacketsSent":     int(s.WrittenPackets),
		"PacketsDropped":  int(s.DroppedFull + s.DroppedDown + s.DroppedRefused),
		"Queues":          n.cfg.Queues,
		"QueueLength":     tun.DefaultTxQueueLen, // packets
	}
	for _, sock := range n.dp.Sockets[0] {
		if sock != nil { // bytes, as the kernel granted them
			stats["ReceiveBuffer"], stats["SendBuffer"] = sock.Stats().RecvBuffer, sock.Stats().SendBuffer
		}
	}
	return stats
}

// tapStats returns the sum of all TAP devices' counters.
func (n *node) tapStats() tun.Stats {
	if n.tap != nil {
		return n.tap.Stats()
	}
	return n.rootless.Stats()
}

// macs lists the switch's MAC table, with the peer for each address.
func (n *node) macs(v *peer.View, nicks map[peer.Name]string) []api.MAC {
	t := n.dp.Table.Load()
	var out []api.MAC
	for _, e := range n.dp.Switch.MACs() {
		at := v.Self.Name
		if r := t.Remote(e.Port); r != nil {
			at = r.Name
		}
		out = append(out, api.MAC{
			Mac: e.MAC.String(), Name: at.String(), NickName: nicks[at],
			LastSeen: n.dp.Started.Add(time.Duration(e.Seen) * time.Second).Round(time.Second),
		})
	}
	return out
}
