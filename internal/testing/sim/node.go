package sim

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"weave.example/weave/peer"
	"weave.example/weave/peer/wire"
)

// Node is one simulated host: its persistent state and its running peer.
type Node struct {
	Name     peer.Name
	Nick     string
	Mesh     *peer.Mesh // nil while down
	View     *peer.View
	Log      []peer.Event
	Received []peer.ReceivedMessage // across all incarnations

	Ephemeral time.Duration // for the next Start, see peer.Config

	w        *Network
	index    int
	identity peer.Identity
	saved    map[string][]byte
	settled  time.Time // when its state arrived on its machine
	incarnation
	links  map[peer.ConnID]*link
	paths  map[peer.Name]*session
	Tamper func(*wire.Control) *wire.Control // applied to what the node sends
	Sent   Stats                             // of this node
}

// incarnation is the current run of a node.
type incarnation struct {
	run           int // changes on start and stop, which cancels the events of earlier runs
	up            bool
	incarnationID uint64
	tickAt        time.Time
}

// Add adds a node that is not running yet.
func (w *Network) Add() *Node {
	i := len(w.Nodes)
	var seed [32]byte
	gen := rand.New(rand.NewPCG(w.cfg.Seed, uint64(i)+1000))
	for k := range seed {
		seed[k] = byte(gen.Uint32())
	}
	n := &Node{
		w: w, index: i, identity: peer.IdentityFromSeed(seed),
		saved: make(map[string][]byte), links: make(map[peer.ConnID]*link), settled: w.now,
	}
	n.Name = peer.NameFromKey(n.identity.PublicKey())
	n.Nick = "host" + Address(i).Addr().String()[5:]
	w.Nodes = append(w.Nodes, n)
	w.named[n.Name] = n
	w.listen[Address(i).String()] = n
	w.groups = append(w.groups, 0)
	return n
}

// Up reports whether the node is running.
func (n *Node) Up() bool { return n.up }

// Identity returns the node's key.
func (n *Node) Identity() peer.Identity { return n.identity }

// Clone adds a node with a copy of n's state. It is not running yet.
func (n *Node) Clone() *Node {
	c := n.w.Add()
	c.identity, c.Name, c.saved = n.identity, n.Name, maps.Clone(n.saved)
	return c
}

// Forget erases the node's saved state, like a reinstallation that keeps the key.
func (n *Node) Forget() { clear(n.saved) }

// Replace makes a stopped node a new host, which keeps only the address and the nickname.
func (n *Node) Replace() {
	var seed [32]byte
	for k := range seed {
		seed[k] = byte(n.w.rng.Uint32())
	}
	delete(n.w.named, n.Name)
	n.identity = peer.IdentityFromSeed(seed)
	n.Name = peer.NameFromKey(n.identity.PublicKey())
	n.w.named[n.Name] = n
	n.Forget()
}

// Saved returns a copy of the node's saved state.
func (n *Node) Saved() map[string][]byte { return maps.Clone(n.saved) }

// Start runs the node with these targets.
func (n *Node) Start(targets ...string) {
	if n.up {
		n.Kill()
	}
	var s peer.Saved
	for _, k := range slices.Sorted(maps.Keys(n.saved)) {
		if err := s.Restore(k, n.saved[k]); err != nil {
			n.w.fail("restore: %v", err)
		}
	}
	n.run++
	n.up = true
	n.incarnationID = n.w.rng.Uint64()
	n.tickAt = time.Time{}
	n.paths = make(map[peer.Name]*session)
	n.Mesh = peer.NewMesh(peer.Config{
		Identity: n.identity, Name: n.Name, Nickname: n.Nick,
		Incarnation: n.incarnationID, Port: Port, Addresses: []string{Address(n.index).String()},
		NoDiscovery: n.w.cfg.Isolated, ConnLimit: n.w.cfg.ConnLimit,
		Rand: rand.NewPCG(n.w.rng.Uint64(), 7), Records: n.w.shared.records,
		Pins: s.Pins, PinsUsed: s.PinsUsed, Rulings: s.Rulings, Version: s.Version, KnownAddresses: s.Addresses, Settled: n.settled, Original: s.Original,
		Contacts: s.Contacts, Ephemeral: n.Ephemeral,
	})
	n.Step(peer.Connect{Targets: targets})
}

// Kill stops the node at once, like kill -9. The other ends see their connections reset.
func (n *Node) Kill() {
	n.end()
	for _, l := range n.sortedLinks() {
		delete(n.links, l.idOf(n))
		l.dead = true
		l.down(l.other(n), n.w.delay(n, l.other(n)), "connection reset by peer")
	}
}

// Leave stops the node gracefully.
func (n *Node) Leave() {
	n.Step(peer.Leave{Reason: "stopping"})
	n.end()
}

func (n *Node) end() {
	n.up = false
	n.run++
	n.w.Stats.Verified += n.Mesh.Counters().Verified
	n.Mesh, n.View = nil, nil
}

func (n *Node) sortedLinks() []*link {
	return slices.SortedFunc(maps.Values(n.links), func(a, b *link) int { return cmp.Compare(a.idOf(n), b.idOf(n)) })
}

// later runs do after d unless the node was restarted meanwhile.
func (n *Node) later(d time.Duration, do func()) {
	run := n.run
	n.w.after(d, func() {
		if n.run == run && n.up {
			do()
		}
	})
}

// Step gives the node an input and performs the effects.
func (n *Node) Step(in peer.Input) {
	w := n.w
	w.Stats.Steps++
	fx := n.Mesh.Step(w.now, in)
	if !w.cfg.Fast || w.cfg.CheckAll || w.Stats.Steps%checkSeldom == 0 {
		if err := n.Mesh.Check(); err != nil {
			w.fail("node %d after %T: %v", n.index, in, err)
		}
	}
	for _, s := range fx.Save {
		if s.Value == nil {
			delete(n.saved, s.Key)
		} else {
			n.saved[s.Key] = s.Value
		}
	}
	if fx.Publish != nil {
		n.View = fx.Publish
		n.watchNeighbours()
	}
	for _, s := range fx.Send {
		n.send(s)
	}
	for _, d := range fx.Dial {
		n.dial(d.Address)
	}
	for _, c := range fx.Close {
		n.close(c)
	}
	n.Received = append(n.Received, fx.Received...)
	if !w.cfg.Fast {
		n.Log = append(n.Log, fx.Events...)
	}
	n.arm()
}

// arm schedules the next Tick.
func (n *Node) arm() {
	at := n.Mesh.Deadline()
	if at.IsZero() || at.Equal(n.tickAt) {
		return
	}
	if !at.After(n.w.now) {
		n.w.fail("node %d: deadline %s is not in the future", n.index, at)
		return
	}
	n.tickAt = at
	n.later(at.Sub(n.w.now), func() {
		if n.tickAt.Equal(at) {
			n.tickAt = time.Time{}
			n.Step(peer.Tick{})
		}
	})
}

// session is the simulated data path with one neighbour.
type session struct {
	incarnationID uint64
	up            bool
}

const (
	probeFast = 500 * time.Millisecond
	probeSlow = 2 * time.Second
)

// watchNeighbours starts a data session with each neighbour that is new or has a new incarnation.
func (n *Node) watchNeighbours() {
	want := make(map[peer.Name]bool)
	for _, nb := range n.View.Neighbours {
		want[nb.Name] = true
		if s := n.paths[nb.Name]; s == nil || s.incarnationID != nb.Incarnation {
			s := &session{incarnationID: nb.Incarnation}
			n.paths[nb.Name] = s
			n.later(n.w.cfg.Latency, func() { n.probe(nb.Name, s) })
		}
	}
	maps.DeleteFunc(n.paths, func(name peer.Name, _ *session) bool { return !want[name] })
}

// probe periodically checks whether the data path answers and reports the result.
func (n *Node) probe(name peer.Name, s *session) {
	if n.paths[name] != s {
		return
	}
	o := n.w.find(name)
	if o == nil || !n.w.open(n, o) || o.incarnationID != s.incarnationID || o.paths[n.Name] == nil || o.paths[n.Name].incarnationID != n.incarnationID {
		if s.up {
			s.up = false
			n.Step(peer.PathChanged{Peer: name, Overlay: "sleeve"})
		}
		n.later(probeFast, func() { n.probe(name, s) })
		return
	}
	rtt := 2 * n.w.delay(n, o)
	rtt += time.Duration(n.w.rng.Int64N(int64(rtt)/20 + 1))
	n.later(rtt, func() {
		if n.paths[name] == s {
			s.up = true
			n.Step(peer.PathChanged{Peer: name, Up: true, RTT: rtt, Overlay: "sleeve", MTU: 1400})
			n.later(probeSlow, func() { n.probe(name, s) })
		}
	})
}

func (w *Network) find(name peer.Name) *Node { return w.named[name] }
