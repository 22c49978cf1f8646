package cluster

import (
	"context"
	"slices"
	"time"

	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
)

// Carried returns the peers on the kernel path. Their containers may be reachable although the view lacks them. It is safe for concurrent
// use, and the result must not be modified.
func (l *Mesh) Carried() peer.Carried { return l.carried().Peers() }

// Silent returns the sorted peers of the view whose containers may be dead: no path reaches them, or their daemons are stopping.
func (l *Mesh) Silent() []peer.Name {
	all := slices.Clone(l.carried().Silent())
	v := l.View.Load()
	for _, p := range v.Peers {
		if p.Capabilities&peer.CapStopping != 0 && p.Name != v.Self.Name {
			all = append(all, p.Name)
		}
	}
	slices.SortFunc(all, peer.Name.Compare)
	return slices.Compact(all)
}

// slowStop is how long a stop may take before other hosts are told of it. Most are over by then, and end the connections.
const slowStop = 200 * time.Millisecond

// AnnounceStop waits until ctx ends. If the mesh then runs on, this host becomes Silent for the others. When a machine shuts down, its
// containers end while the daemon waits for their engine.
func (l *Mesh) AnnounceStop(ctx context.Context) error {
	<-ctx.Done()
	time.AfterFunc(slowStop, func() { queue.Offer[peer.Input](l.In, peer.Stopping{}) })
	return nil
}

// WatchCarried calls wake whenever the paths change Carried or Silent. Use WatchView to learn of stopping peers. WatchCarried must be called
// before the loops run.
func (l *Mesh) WatchCarried(wake func()) { l.carried().Watch(wake) }

// Removed reports that a peer's addresses may be given to others. Once it is unreachable, it is gone and its kernel path ends. Removed does
// not block, and is safe for concurrent use.
func (l *Mesh) Removed(n peer.Name) {
	l.carried().Remove(n)
	var in peer.Input = peer.Vacated{Peer: n}
	if l.Cluster {
		in = peer.Departed{Peer: n}
	}
	queue.Offer(l.In, in) // if this drops it, the peer counts as down
}

// WasReset is like Removed for a peer that has announced its reset, which also ends its membership.
func (l *Mesh) WasReset(n peer.Name) {
	l.carried().Remove(n)
	queue.Offer[peer.Input](l.In, peer.Reset{Peer: n}) // if this drops it, another peer reports it
}

func (l *Mesh) carried() *dataplane.Carried {
	if l.Sessions == nil {
		return new(dataplane.Carried)
	}
	return &l.Sessions.Fast.Carried
}
