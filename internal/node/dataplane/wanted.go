package dataplane

import (
	"net/netip"
	"slices"

	"weave.example/weave/peer"
	"weave.example/weave/peer/session"
)

// DesiredSessions derives the desired state from a view. Every reachable peer is a port of the switch, unless it is outdated. In a sparse
// network, sessions with peers that have no control connection are created on demand.
func DesiredSessions(v *peer.View, before *desired) desired {
	w := desired{sparse: v.Sparse, view: v, peers: make([]*neighbour, 0, peer.RoundCapacity(len(v.Peers)))}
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
			clear: n.Clear, conn: uint64(n.Conn), dialled: n.Dialled,
			esp: n.Capabilities & v.Self.Capabilities & (peer.CapESP4 | peer.CapESP6), undecided: n.Undecided,
			secrets: n.Secrets, via: routes[n.Name].Via, candidates: n.Candidates, mtu: mtus[n.Name], tunnel: n.TunnelKey,
		}, before)
	}
	for _, p := range v.Peers {
		if have[p.Name] || p.Outdated {
			continue
		}
		n := neighbour{
			name: p.Name, uid: p.Incarnation, key: p.X25519, aes: both(v, p.Capabilities, peer.CapAES), fast: both(v, p.Capabilities, peer.CapFast),
			secrets: p.Secrets, via: routes[p.Name].Via, mtu: int(p.MTU), esp: p.Capabilities & v.Self.Capabilities & (peer.CapESP4 | peer.CapESP6), tunnel: p.TunnelKey,
			distant: v.Sparse,
		}
		if !n.distant {
			n.candidates = v.Candidates(p.Name)
		}
		w.add(&n, before)
	}
	return w
}

// both reports whether this host and a peer with the capabilities c both have the capability one.
func both(v *peer.View, c, one peer.Capability) bool { return c&v.Self.Capabilities&one != 0 }

// desired is the state that the mesh wants the data plane to have. It is immutable.
type desired struct {
	peers  []*neighbour // unchanged peers are shared with the previous desired state
	sparse bool
	view   *peer.View // has the addresses of distant peers; nil if there are none
}

// same reports whether the session loop would have nothing to do. Of the views, which the loop reads on demand, only the excluded peers count.
func (w *desired) same(o *desired) bool {
	if w.view != nil && o.view != nil && !slices.Equal(w.view.Scope.Excluded, o.view.Scope.Excluded) {
		return false
	}
	return w.sparse == o.sparse && slices.EqualFunc(w.peers, o.peers, func(a, b *neighbour) bool { return a == b || a.same(b) })
}

// add appends a peer, reusing the entry of before if it is unchanged. Views come every few seconds and repeat most entries.
func (w *desired) add(n *neighbour, before *desired) {
	if i := len(w.peers); before != nil && i < len(before.peers) && before.peers[i].same(n) {
		w.peers = append(w.peers, before.peers[i])
		return
	}
	kept := *n
	w.peers = append(w.peers, &kept)
}

func (n *neighbour) same(o *neighbour) bool {
	return n.name == o.name && n.uid == o.uid && n.key == o.key && n.aes == o.aes && n.fast == o.fast &&
		n.esp == o.esp && n.tunnel == o.tunnel && n.mtu == o.mtu &&
		n.clear == o.clear && n.undecided == o.undecided && n.conn == o.conn && n.dialled == o.dialled && n.distant == o.distant && n.via == o.via &&
		slices.Equal(n.secrets, o.secrets) && slices.Equal(n.candidates, o.candidates)
}

// neighbour is a peer as the mesh describes it to the session loop.
type neighbour struct {
	name       peer.Name
	uid        uint64
	key        session.PublicKey
	aes        bool
	fast       bool             // both ends have the kernel path
	esp        peer.Capability  // CapESP4 and CapESP6, where both ends have them
	tunnel     peer.TunnelKey   // public key of its WireGuard device, or zero
	mtu        int              // largest packet that its containers accept, in bytes; 0 if unknown
	secrets    []peer.SecretID  // the secrets that it accepts
	clear      bool             // data need not be encrypted
	undecided  bool             // see peer.Neighbour
	conn       uint64           // its control connection; 0 if there is none
	dialled    string           // the address that this host dialled; "" if the peer dialled
	distant    bool             // unconnected peer in a sparse network; gets a session on demand
	via        peer.Name        // first hop of the route, possibly the peer itself; zero without a route
	candidates []netip.AddrPort // for a distant peer, requested on demand
}
