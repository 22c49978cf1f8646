// Package callstest connects the calls of several hosts in memory, for tests.
package callstest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"weave.example/weave/internal/node/cluster/calls"
	"weave.example/weave/peer"
)

// Mesh delivers messages between hosts at once.
type Mesh struct {
	Hosts []*Host
	// Drop, if set, sees each message and reports whether it is lost. It is called by one goroutine at a time.
	Drop func(from peer.Name, m peer.SendMessage) bool
	// Messages counts the messages that were sent.
	Messages atomic.Int64

	mu    sync.Mutex
	peers atomic.Pointer[[]*peer.PeerView]
}

// Host is a member of a Mesh. Its nickname is "host" and its index.
type Host struct {
	*calls.Calls
	peer.PeerView
	mesh *Mesh
}

// New returns a mesh of n hosts.
func New(n int) *Mesh {
	m := &Mesh{}
	for i := range n {
		id := peer.IdentityFromSeed([peer.KeyLen]byte{byte(i), byte(i >> 8), 1})
		h := &Host{mesh: m, PeerView: peer.PeerView{
			Name: peer.Name{2, 0, 0, 0, byte(i >> 8), byte(i)}, Nickname: fmt.Sprint("host", i), X25519: id.X25519Public(),
		}}
		h.Calls = calls.New(id, calls.Mesh{View: h.View, Send: h.send})
		m.Hosts = append(m.Hosts, h)
	}
	m.Show(m.Hosts...)
	return m
}

// Show makes these hosts the reachable ones, as they are now.
func (m *Mesh) Show(hosts ...*Host) {
	var peers []*peer.PeerView
	for _, h := range hosts {
		p := h.PeerView
		peers = append(peers, &p)
	}
	m.peers.Store(&peers)
}

// Run runs the hosts until the test ends.
func (m *Mesh) Run(t testing.TB) {
	var all sync.WaitGroup
	for _, h := range m.Hosts {
		all.Go(func() { _ = h.Run(t.Context()) })
	}
	t.Cleanup(all.Wait)
}

// View returns the host's view of the mesh.
func (h *Host) View() *peer.View {
	return &peer.View{Self: peer.PeerView{Name: h.Name}, Peers: *h.mesh.peers.Load()}
}

func (h *Host) send(_ context.Context, in peer.Input) error {
	m, message := h.mesh, in.(peer.SendMessage)
	m.Messages.Add(1)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.Drop == nil || !m.Drop(h.Name, message) {
		at, _ := slices.BinarySearchFunc(m.Hosts, message.To, func(h *Host, n peer.Name) int { return h.Name.Compare(n) })
		m.Hosts[at].Receive(h.Name, message.Data)
	}
	return nil
}
