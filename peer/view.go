package peer

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// View is an immutable snapshot of the mesh.
type View struct {
	Self        PeerView
	Peers       []*PeerView // reachable peers and ourselves, sorted by name
	Connections []ConnView  // open connections sorted by address, then addresses being dialled, then outdated hosts that have dialled
	Targets     []string    // as the operator typed them, in the order given
	Neighbours  []Neighbour
	Lost        map[Name]string // the addresses of neighbours that vanished without shutting down; some may be reachable through others
	Sparse      bool            // the network is too large for a full mesh
	NoDiscovery bool            // nothing is sent to peers other than neighbours, see Config.NoDiscovery
	Scope       Scope
	CloneOf     string // if set, we are a clone and stay out of the network; names both hosts and the remedy

	Expelled [][32]byte // X25519 keys, sorted; no data may be exchanged with them
	Refused  bool       // our own key is among them

	Absent []Contact // the known peers that are neither reachable nor refused, sorted by name
	Gone   []Name    // the unreachable peers whose addresses are void, sorted: those that have Ended or Vacated
	Ended  []Name    // the unreachable peers that are no longer members, sorted: refused, Departed, or ephemeral and just forgotten

	Counters Counters

	routes *routeCache
}

// Peer returns a reachable peer, or nil.
func (v *View) Peer(name Name) *PeerView {
	at, found := slices.BinarySearchFunc(v.Peers, name, func(p *PeerView, n Name) int { return p.Name.Compare(n) })
	if !found {
		return nil
	}
	return v.Peers[at]
}

// Rejects reports whether a peer that is not reachable answers, but accepts none of our passwords. A host that reaches nobody must assume
// that of all, once one does.
func (v *View) Rejects(name Name) bool {
	return slices.ContainsFunc(v.Connections, func(c ConnView) bool {
		return c.Cause == CauseWrongPassword && (c.Expected == name || len(v.Peers) == 1 && !c.Expected.IsZero())
	})
}

// Incarnations returns the incarnation of each reachable peer, including this one. It omits the outdated ones, which share no logs.
func (v *View) Incarnations() map[Name]uint64 {
	all := make(map[Name]uint64, len(v.Peers))
	for _, p := range v.Peers {
		if !p.Outdated {
			all[p.Name] = p.Incarnation
		}
	}
	return all
}

// PeerView is one peer as its record describes it.
type PeerView struct {
	Name         Name
	Nickname     string
	Key          PublicKey
	X25519       [32]byte
	Incarnation  uint64
	Version      uint64
	Port         uint16
	Addresses    []string
	Capabilities Capability
	Secrets      []SecretID
	MTU          uint16 // the largest packet that its containers accept, in bytes; 0 = not reported
	TunnelKey    TunnelKey
	Connections  Links
	Ephemeral    time.Duration // see Config.Ephemeral
	Outdated     bool          // it speaks an older protocol, and is reached only through others; see outdated.go

	number uint64 // Name as an integer, which sorts in the same order
}

// Visitor reports whether the peer only looks at the network before it joins. Members have nicknames.
func (p *PeerView) Visitor() bool { return p.Nickname == "" }

// Newcomer reports whether the peer has CapNewcomer.
func (p *PeerView) Newcomer() bool { return p.Capabilities&CapNewcomer != 0 }

// ConnState is the state of a connection as shown to users.
type ConnState string

// The states of a connection.
//
//	connecting ──ConnUp, Hello──► pending ◄──PathChanged──► established
//	  │    ▲                         │                          │
//	  ▼    │ (shown as retrying)     ▼                          ▼
//	 failed ◄─────────────────── (connection lost) ◄────────────┘
const (
	StateConnecting  ConnState = "connecting"  // first attempt under way
	StateRetrying    ConnState = "retrying"    // a later attempt under way
	StateFailed      ConnState = "failed"      // waiting for the next attempt, or for none
	StatePending     ConnState = "pending"     // joined, data path not confirmed
	StateEstablished ConnState = "established" // joined, data path confirmed
)

// ConnView is one line of "status connections".
type ConnView struct {
	Conn     ConnID // 0 unless joined
	Peer     Name   // zero unless joined
	Expected Name   // unless joined: the peer that the address should lead to, if known
	Nickname string
	Address  string // "host:port"
	Outbound bool
	State    ConnState
	Reason   string // why the last attempt failed; "" if joined
	Cause    Cause  // of that failure
	Standby  bool   // the next attempt is made when no other way leads to the peer
	Attrs    ConnAttrs
	Trouble  string    // how the other end misbehaves, if it does
	Retry    time.Time // next attempt after a failure; zero = never
	Needless bool      // the address is this host's own, or its peer is gone, ephemeral or reached another way: its failure is no fault
}

// Info returns why the last attempt failed and when the next is due, in Weave Net's words.
func (c ConnView) Info() string {
	switch {
	case c.State != StateFailed || !c.Outbound:
		return c.Reason
	case c.Standby:
		return c.Reason + ", retry: when no other way leads there"
	case c.Retry.IsZero():
		return c.Reason + ", retry: never"
	}
	return c.Reason + ", retry: " + c.Retry.Round(0).String()
}

// ConnAttrs are the attributes shown for a joined connection. Name is empty for other connections.
type ConnAttrs struct {
	Name      string // overlay, see PathChanged
	MTU       int
	Encrypted bool
}

// Neighbour is a peer with a joined control connection. The driver should keep a data session with it.
type Neighbour struct {
	*PeerView                   // as its newest record describes it
	Candidates []netip.AddrPort // UDP addresses to try, likeliest first
	Clear      bool             // data may go unencrypted: each end is in a trusted subnet of the other
	Undecided  bool             // Clear is not set only because its record does not show the connection yet
	Dialled    string           // "host:port"; "" if the other end dialled
	Conn       ConnID
	Remote     netip.AddrPort // of the control connection
}

func peerView(s *Signed) *PeerView {
	r := &s.Record
	return &PeerView{
		Name: r.Name, Nickname: r.Nickname, Key: r.Key, Incarnation: r.Incarnation, Version: r.Version, Port: r.Port,
		X25519: s.x25519, Addresses: r.Addresses, Capabilities: r.Capabilities, Connections: r.Links,
		Secrets: r.Secrets, MTU: r.MTU, TunnelKey: r.TunnelKey, Ephemeral: r.Ephemeral, Outdated: r.outdated(),
		number: r.Name.number(),
	}
}

// view builds the snapshot for users and the data plane. It shares the immutable peers and routes of the last recompute.
func (m *Mesh) view() *View {
	return &View{
		Self:        *m.own.signed.view,
		Peers:       m.topo.peers,
		Connections: m.connViews(),
		Targets:     m.dialler.targets,
		Neighbours:  m.neighbours(),
		Lost:        m.dialler.lostAddresses(),
		Sparse:      m.overlay.sparse,
		NoDiscovery: m.cfg.NoDiscovery,
		Scope:       m.scope(),
		CloneOf:     m.cloneOf(),
		Expelled:    m.topo.expelled,
		Refused:     m.topo.rulings[m.cfg.Identity.PublicKey()].Refused,
		Absent:      m.topo.absent,
		Gone:        m.topo.gone,
		Ended:       m.topo.ended,
		Counters:    m.counters,
		routes:      m.topo.routes,
	}
}

func (m *Mesh) connViews() []ConnView {
	out := make([]ConnView, 0, RoundCapacity(len(m.conns.byID)))
	for _, c := range m.conns.byPeer {
		out = append(out, m.liveView(c))
	}
	slices.SortFunc(out, func(a, b ConnView) int { return strings.Compare(a.Address, b.Address) })
	for _, addr := range m.dialler.sortedAddresses() {
		if v, ok := m.attemptView(addr, m.dialler.attempts[addr]); ok {
			out = append(out, v)
		}
	}
	for _, n := range sortedNames(m.topo.outdated) {
		out = append(out, m.topo.outdated[n].row)
	}
	return out
}

func (m *Mesh) liveView(c *conn) ConnView {
	p := m.conns.path(c.peer)
	v := ConnView{
		Conn: c.id, Peer: c.peer, Nickname: c.record.Record.Nickname, Address: c.remote.String(), Outbound: c.dialled != "",
		State: StatePending, Trouble: c.flow.trouble,
		Attrs: ConnAttrs{Name: cmp.Or(p.Overlay, "none"), MTU: p.MTU, Encrypted: m.cfg.Password && !p.Clear},
	}
	if p.Up {
		v.State = StateEstablished
	}
	return v
}

// attemptView describes an address that is being dialled, and reports whether to show it. For example, it hides discovered addresses that
// turned out to be our own.
func (m *Mesh) attemptView(addr string, a *attempt) (ConnView, bool) {
	v := ConnView{Address: addr, Outbound: true, State: StateConnecting, Cause: a.cause, Needless: a.needless}
	v.Expected = cmp.Or(a.to, a.peer)
	switch {
	case a.state == attemptConnected && m.conns.joinedConn(a.conn), a.seeksLost(), a.home:
		return v, false
	case a.state != attemptWaiting && a.reason == "":
	case a.state != attemptWaiting:
		v.State, v.Reason = StateRetrying, a.reason
	case a.reason == "" || m.served(addr, a) || (m.siblingServes(a) && !a.never) || (a.never && !a.explicit):
		return v, false
	case a.never:
		v.State, v.Reason = StateFailed, a.reason
	case m.settled(a):
		v.State, v.Reason, v.Standby, v.Needless = StateFailed, a.reason, true, true
	default:
		v.State, v.Reason, v.Retry = StateFailed, a.reason, a.due()
	}
	if v.Expected.IsZero() {
		if c := m.topo.contactAt(addr); c != nil && !m.present(c.Name) {
			v.Expected = c.Name
		}
	}
	v.Needless = v.Needless || !a.wanted || !a.explicit && slices.Contains(m.topo.gone, v.Expected) || m.topo.ephemeral(v.Expected) && !a.cause.Refused()
	return v, true
}

func (m *Mesh) neighbours() []Neighbour {
	out := make([]Neighbour, 0, RoundCapacity(len(m.conns.byPeer)))
	targets := m.dialler.targetAddresses()
	for _, c := range m.conns.joined() {
		r := &c.record.Record
		out = append(out, Neighbour{
			PeerView: c.record.view, Candidates: m.udpCandidates(c, r, targets[c.peer]), Conn: c.id, Remote: c.remote,
			Dialled: c.dialled, Clear: m.trusts(c) && m.trustedBy(r), Undecided: m.trusts(c) && !m.lists(r),
		})
	}
	return out
}

// udpCandidates returns the possible UDP addresses of a neighbour: the address dialled, the remote host of its control connection, the
// targets that led to it, and the addresses in its record. Without discovery it omits the last group, because those addresses may belong to
// other hosts here.
func (m *Mesh) udpCandidates(c *conn, r *Record, targets []netip.AddrPort) (out addressList) {
	if c.dialled != "" {
		out.add(c.remote)
	}
	out.add(netip.AddrPortFrom(c.remote.Addr(), r.Port))
	for _, a := range targets {
		out.add(a)
	}
	if !m.cfg.NoDiscovery {
		out.parse(r.Addresses...)
	}
	return out
}

// Candidates returns the possible UDP addresses of a peer that is not a neighbour, likeliest first: where other peers reach it, then the
// addresses in its record. It returns nil without discovery. It scans the links of all peers.
func (v *View) Candidates(n Name) []netip.AddrPort {
	i, ok := slices.BinarySearchFunc(v.Peers, n, func(p *PeerView, n Name) int { return p.Name.Compare(n) })
	if !ok || v.NoDiscovery {
		return nil
	}
	var out addressList
	for _, p := range v.Peers {
		for k := range p.Connections.Len() {
			if p.Connections.Peer(k) == n && len(out) < maxCandidates {
				l := p.Connections.At(k)
				out.parse(l.Observed)
				out.addLink(l, v.Peers[i].Port)
			}
		}
	}
	out.parse(v.Peers[i].Addresses...)
	return out[:min(len(out), 2*maxCandidates)]
}
