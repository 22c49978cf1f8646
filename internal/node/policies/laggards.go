package policies

import (
	"context"
	"errors"
	"maps"
	"sync"

	"weave.example/weave/internal/node/cluster/calls"
	"weave.example/weave/peer"
)

// laggards holds the hosts that owe the confirmation of an earlier container. A host confirms changes in order, so it is pointless to wait
// for a later one. The zero value is empty, and all methods are safe for concurrent use.
type laggards struct {
	mu      sync.Mutex
	hosts   map[peer.Name]context.CancelFunc // ends the question to the host
	stopped bool
	asking  sync.WaitGroup
}

// add holds a host, and repeats ask while the host is silent. Any other outcome releases the host.
func (g *laggards) add(host peer.Name, ask func(context.Context) error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.stopped || g.hosts[host] != nil {
		return
	}
	if g.hosts == nil {
		g.hosts = map[peer.Name]context.CancelFunc{}
	}
	ctx, cancel := context.WithCancel(context.Background())
	g.hosts[host] = cancel
	g.asking.Go(func() {
		defer cancel()
		err := ask(ctx)
		for errors.Is(err, calls.ErrSilent) {
			err = ask(ctx)
		}
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.hosts, host)
	})
}

// omit deletes the laggards from hosts.
func (g *laggards) omit(hosts map[peer.Name]string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(hosts, func(host peer.Name, _ string) bool { return g.hosts[host] != nil })
}

// stop ends all questions and waits for them. Later calls of add do nothing.
func (g *laggards) stop() {
	g.mu.Lock()
	g.stopped = true
	for _, cancel := range g.hosts {
		cancel()
	}
	g.mu.Unlock()
	g.asking.Wait()
}
