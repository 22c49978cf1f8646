package paths

import "weave.example/weave/peer"

// WantedSessions makes of a view what the data plane is to do: all reachable
// peers are ports of the switch. In a network too large for everybody to be
// connected with everybody, sessions with those that we are not connected with
// are made when they are needed.
func WantedSessions(v *peer.View, before *desired) desired {
	w := desired{sparse: v.Sparse, view: v, peers: make([]*neighbour, 0, peer.Ample(len(v.Peers)))}
	routes, mtus := v.Routes(), make(map[peer.Name]int, len(v.Peers))
	for _, p := range v.Peers {
		mtus[p.Name] = int(p.MTU)
	}
	have := make(map[peer.Name]bool, len(v.Peers))
	have[v.Self.Name] = true
	for _, n := range v.Neighbours {
		have[n.Name] = true
		w.add(&neighbour{
			name: n.Name, uid: n.Incarnation, key: n.X25519, aes: both(v, n.Capabilities, peer.CapAES), fast: both(v, n.Capabilities, peer.CapFast),
			segments: both(v, n.Capabilities, peer.CapSegments), light: both(v, n.Capabilities, peer.CapLight), clear: n.Clear, conn: uint64(n.Conn), dialled: n.Dialled,
			esp:     n.Capabilities & v.Self.Capabilities & (peer.CapESP4 | peer.CapESP6),
			secrets: n.Secrets, via: routes[n.Name].Via, candidates: n.Candidates, mtu: mtus[n.Name], tunnel: n.TunnelKey,
		}, before)
	}
	for _, p := range v.Peers {
		if have[p.Name] {
			continue
		}
		n := neighbour{
			name: p.Name, uid: p.Incarnation, key: p.X25519, aes: both(v, p.Capabilities, peer.CapAES), fast: both(v, p.Capabilities, peer.CapFast),
			segments: both(v, p.Capabilities, peer.CapSegments), light: both(v, p.Capabilities, peer.CapLight), distant: v.Sparse,
			secrets: p.Secrets, via: routes[p.Name].Via, mtu: int(p.MTU), esp: p.Capabilities & v.Self.Capabilities & (peer.CapESP4 | peer.CapESP6), tunnel: p.TunnelKey,
		}
		if !n.distant {
			n.candidates = v.Candidates(p.Name)
		}
		w.add(&n, before)
	}
	return w
}

// both says whether we and a peer with these capabilities have one.
func both(v *peer.View, c, one peer.Capability) bool { return c&v.Self.Capabilities&one != 0 }
