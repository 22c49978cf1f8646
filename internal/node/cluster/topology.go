package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/view/render"
	"weave.example/weave/peer"
)

// describeMesh adds this host's peers, its connections and paths to them, and the problems of its membership to a description.
func (ps *Parts) describeMesh(_ context.Context, d *api.Description) {
	v := ps.Mesh.View.Load()
	nicks := Nicknames(v)
	d.AddProblems(api.ProblemClone, v.CloneOf)
	if v.Refused {
		d.AddProblems(api.ProblemLink, "this host was removed from the network; run 'weave leave' here, or 'weave admit "+v.Self.Name.String()+"' on another host")
	}
	for _, p := range v.Peers {
		if p.Outdated {
			d.AddProblems(api.ProblemLink, p.Refusal()+". Until then, this host exchanges no traffic with it")
		}
	}
	if ps.plane.Sessions.Short() {
		d.AddProblems(api.ProblemProcessor, dataplane.TextShort)
	}
	d.AddProblems(api.ProblemPassword, ps.Secrets.Warnings()...)
	d.Reachable = len(v.Peers)
	d.Links = ps.describeLinks(v, nicks)
	d.Router.TrustedSubnets = api.Texts(ps.Cfg.TrustedSubnets)
	d.Router.Mesh = api.Mesh{
		Protocol: "weave", ProtocolMinVersion: peer.MinProtocol, ProtocolMaxVersion: peer.MaxProtocol,
		Encryption: ps.plane.Sessions.Sealed(), Cipher: ps.Cfg.Cipher, PeerDiscovery: !ps.Cfg.NoDiscovery,
		Name: v.Self.Name.String(), NickName: v.Self.Nickname, Port: ps.Cfg.Port,
		TerminationCount: int(v.Counters.Terminations), Targets: append([]string{}, v.Targets...),
	}
	ps.describeConnections(&d.Router.Mesh, v, nicks)
	if d.Wants(api.WithTopology) {
		describeTopology(&d.Router.Mesh, v, nicks)
	}
}

// describeConnections adds this host's connections, and its paths to peers without one.
func (ps *Parts) describeConnections(m *api.Mesh, v *peer.View, nicks map[peer.Name]string) {
	reports := ps.plane.Sessions.Reports.Read()
	linked := map[peer.Name]bool{}
	for _, c := range v.Connections {
		out := connReport(c, m.Encryption)
		if p, ok := reports[c.Peer]; ok {
			linked[c.Peer] = true
			out.Path = new(p.Show(c.Peer, nicks))
		}
		m.Connections = append(m.Connections, out)
	}
	for _, p := range v.Peers {
		if r, ok := reports[p.Name]; ok && !linked[p.Name] {
			path := r.Show(p.Name, nicks)
			if v.Sparse && r.Kernel.IsValid() { // in a full mesh, the line keeps its usual form
				path.Kind = api.PathKernel
			}
			m.Paths = append(m.Paths, path)
		}
	}
	carried := ps.Mesh.Carried()
	for _, name := range slices.SortedFunc(maps.Keys(carried), peer.Name.Compare) {
		if carried[name] && v.Peer(name) == nil {
			m.Paths = append(m.Paths, api.Path{
				Name: name.String(), NickName: ps.plane.Sessions.Fast.Carried.Nickname(name), Kind: api.PathKernel,
				Reason: dataplane.TextSilent,
			})
		}
	}
}

func connReport(c peer.ConnView, password bool) api.Connection {
	var refusal string
	if c.Cause.Refused() {
		refusal = string(c.Cause)
	}
	out := api.Connection{
		Address: c.Address, Outbound: c.Outbound, State: string(c.State), Info: c.Info(),
		Error: c.Reason, Refusal: refusal, Retry: c.Retry, Standby: c.Standby, Needless: c.Needless,
	}
	if c.Peer.IsZero() {
		return out
	}
	overlay := cmp.Or(c.Attrs.Name, "none")
	out.Peer, out.NickName = c.Peer.String(), c.Nickname
	out.Info = render.ConnectionInfo(password, c.Attrs.Encrypted, overlay, peer.Label(c.Peer, c.Nickname))
	out.Attrs = map[string]any{"name": overlay}
	if c.Attrs.MTU != 0 {
		out.Attrs["mtu"] = c.Attrs.MTU
	}
	if password {
		out.Attrs["encrypted"] = c.Attrs.Encrypted
	}
	return out
}

// describeTopology adds all peers and the routes to them.
func describeTopology(m *api.Mesh, v *peer.View, nicks map[peer.Name]string) {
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
}

func Nicknames(v *peer.View) map[peer.Name]string {
	nicks := make(map[peer.Name]string, len(v.Peers))
	for _, p := range v.Peers {
		nicks[p.Name] = p.Nickname
	}
	return nicks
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
