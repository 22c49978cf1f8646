package mesh

import (
	"weave.example/weave/internal/node/paths"
	"weave.example/weave/internal/node/queue"
	"weave.example/weave/peer"
)

// Carried returns the peers on the kernel path. Their containers may be reachable although the view lacks them. It is safe for concurrent
// use, and the result must not be modified.
func (l *Loop) Carried() peer.Carried { return l.carried().Peers() }

// Silent returns the peers of the view that no path reaches, like paths.Carried.Silent.
func (l *Loop) Silent() []peer.Name { return l.carried().Silent() }

// WatchCarried makes wake be called after each change of Carried or Silent. It must be called before the loops run.
func (l *Loop) WatchCarried(wake func()) { l.carried().Watch(wake) }

// Removed reports that a peer's addresses may be given to others. Once it is unreachable, it is gone and its kernel path ends. Removed does
// not block, and is safe for concurrent use.
func (l *Loop) Removed(n peer.Name) {
	l.carried().Remove(n)
	var in peer.Input = peer.Vacated{Peer: n}
	if l.Cluster {
		in = peer.Departed{Peer: n}
	}
	queue.Offer(l.In, in) // if this drops it, the peer counts as down
}

// WasReset is like Removed for a peer that has announced its reset, which also ends its membership.
func (l *Loop) WasReset(n peer.Name) {
	l.carried().Remove(n)
	queue.Offer[peer.Input](l.In, peer.Reset{Peer: n}) // if this drops it, another peer reports it
}

func (l *Loop) carried() *paths.Carried {
	if l.Sessions == nil {
		return new(paths.Carried)
	}
	return &l.Sessions.Fast.Carried
}
