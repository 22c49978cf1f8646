package paths

import (
	"net/netip"
	"slices"

	"weave.example/weave/peer"
	"weave.example/weave/peer/session"
)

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

// desired is what the mesh wants of the data plane. It is immutable.
type desired struct {
	peers  []*neighbour // what is as it was in the desired state before is the same object
	sparse bool
	view   *peer.View // knows where distant peers may be; nil: nobody is distant
}

// same tells that the session loop would find nothing to do: views aside, which
// it asks when it needs them.
func (w *desired) same(o *desired) bool {
	return w.sparse == o.sparse && slices.EqualFunc(w.peers, o.peers, func(a, b *neighbour) bool { return a == b || a.same(b) })
}

// add appends a peer. Views come every few seconds, and most say of most peers what the one before said.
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
		n.segments == o.segments && n.light == o.light && n.esp == o.esp && n.tunnel == o.tunnel && n.mtu == o.mtu &&
		n.clear == o.clear && n.conn == o.conn && n.dialled == o.dialled && n.distant == o.distant && n.via == o.via &&
		slices.Equal(n.secrets, o.secrets) && slices.Equal(n.candidates, o.candidates)
}

// neighbour is a peer as the mesh describes it to the session loop.
type neighbour struct {
	name       peer.Name
	uid        uint64
	key        session.PublicKey
	aes        bool
	segments   bool             // both ends know them
	light      bool             // both ends know light messages
	fast       bool             // both ends have the kernel path
	esp        peer.Capability  // and can encrypt it: of CapESP4 and CapESP6 those that both have
	tunnel     peer.TunnelKey   // of its kernel's WireGuard; zero: none
	mtu        int              // the largest packet that its containers take, bytes; 0: it does not tell
	secrets    []peer.SecretID  // it accepts
	clear      bool             // data need not be sealed
	conn       uint64           // the control connection with it; 0: none
	dialled    string           // where this host dialled it; "": the peer did
	distant    bool             // in a sparse network, without a connection: a session when needed
	via        peer.Name        // the neighbour on the route to it, which may be itself; zero: no route
	candidates []netip.AddrPort // of a distant one they are asked for when needed
}
