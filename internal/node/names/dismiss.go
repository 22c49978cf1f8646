package names

import (
	"context"
	"sync"
	"time"

	"weave.example/weave/dns"
	"weave.example/weave/peer"
)

// seenPeers remembers the nicknames of the peers whose names may be in the catalogue. The mesh's view lacks those that have left.
type seenPeers struct {
	mu    sync.Mutex
	peers map[peer.Name]seenPeer
}

type seenPeer struct {
	nickname string
	left     time.Time // zero while it is reachable
}

// note records the reachable peers. It keeps those on the kernel path.
func (s *seenPeers) note(v *peer.View, carried peer.Carried, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	had := s.peers
	s.peers = make(map[peer.Name]seenPeer, len(v.Peers))
	for n, p := range had {
		if p.left.IsZero() {
			p.left = now
		}
		if _, on := carried[n]; on || now.Sub(p.left) < dns.Grace {
			s.peers[n] = p
		}
	}
	for _, p := range v.Peers {
		s.peers[p.Name] = seenPeer{nickname: p.Nickname}
	}
}

// forget drops peers that are no longer members.
func (s *seenPeers) forget(names []peer.Name) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range names {
		delete(s.peers, n)
	}
}

// called returns the peers with a name or nickname.
func (s *seenPeers) called(who string) (all []peer.Name) {
	if n, err := peer.ParseName(who); err == nil {
		return []peer.Name{n}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for n, p := range s.peers {
		if p.nickname == who {
			all = append(all, n)
		}
	}
	return all
}

// Dismiss makes all hosts drop the names that they keep for an unreachable peer. who is its name or nickname.
func (l *Server) Dismiss(ctx context.Context, who string) {
	for _, n := range l.seen.called(who) {
		if l.Mesh.View.Load().Peer(n) == nil {
			_, _ = l.Call(ctx, dns.Dismiss{Peer: n}) // fails only when ctx ends
		}
	}
}

// Leave tells all hosts not to keep this host's names when its daemon ends.
func (l *Server) Leave(ctx context.Context) {
	if l == nil {
		return
	}
	if _, err := l.Call(ctx, dns.Dismiss{Peer: l.Name}); err == nil {
		_ = l.Mesh.Apply(ctx, peer.Tick{}) // returns once the mesh has sent the message
	}
}
