package clients

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/cluster/coreloop"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
	"weave.example/weave/peer/clients"
	"weave.example/weave/runtime/networks"
)

const savePrefix = "client/" // of items in the state file

// Host holds the dependencies of a Catalogue.
type Host struct {
	Private   [32]byte // this host's X25519 key
	Store     *store.Store
	Mesh      *cluster.Mesh
	Addresses *addresses.Allocator // nil if addresses are not allocated
	Networks  Networks
	Endpoint  func() string // returns the HOST:PORT at which clients most likely reach this host, or ""
	// Subnets returns the subnets that containers may be in. A site must not overlap them.
	Subnets func() []netip.Prefix
	// HostsIn names a LAN or an address of the hosts that a site overlaps, or returns "".
	HostsIn func(site netip.Prefix) string
	// Secrets returns the passwords under which clients may have been added.
	Secrets func() []peer.Secret
	// Accepted returns the passwords that this host accepts from other hosts.
	Accepted func() []peer.Secret
	Log      *slog.Logger
}

// Networks is the catalogue of networks.
type Networks interface {
	View() *networks.View
	Watch() (changed <-chan struct{}, stop func())
}

// Catalogue owns clients.Core. Its exported methods are safe for concurrent use.
type Catalogue struct {
	Host
	loop     *coreloop.Loop[clients.Input, clients.View, clients.Reply]
	core     *clients.Core
	reported map[peer.Name]uint64

	live   atomic.Pointer[map[string]hosting] // the visits to this host, by client ID
	joined atomic.Pointer[roster]             // the latest that was asked for
	adding sync.Map                           // the owner IDs of clients that have an address but no record yet

	mu       sync.Mutex
	watchers []chan struct{}
}

// Open loads the saved clients.
func Open(host Host) *Catalogue {
	self := host.Mesh.View.Load().Self
	c := &Catalogue{Host: host, core: clients.New(clients.Config{Name: self.Name, Incarnation: self.Incarnation, Rand: cluster.NewRand()})}
	c.live.Store(&map[string]hosting{})
	for _, s := range c.Store.List(savePrefix) {
		if err := c.core.Restore(s.Value); err != nil {
			c.Log.Warn("cannot restore a saved client; other hosts may still have it", "key", s.Key, "err", err)
		}
	}
	c.loop = coreloop.New(coreloop.Driver[clients.Input, clients.View, clients.Reply]{
		Step: c.step, Deadline: c.core.Deadline, Look: c.look, Tick: clients.Tick{},
		Message: func(from peer.Name, data []byte) clients.Input { return clients.Message{From: from, Data: data} },
	}, c.Mesh, peer.ChannelClients, c.Store)
	c.loop.Feed(clients.Tick{}) // publishes the first view
	return c
}

// Run runs the core until ctx ends.
func (c *Catalogue) Run(ctx context.Context) error { return c.loop.Run(ctx) }

// step does not depend on the disk, so that a client can be cut off while the disk is full. Requests check the write afterwards.
func (c *Catalogue) step(now time.Time, in clients.Input) coreloop.Effects[clients.View, clients.Reply] {
	fx := c.core.Step(now, in)
	out := coreloop.Effects[clients.View, clients.Reply]{Publish: fx.Publish, Send: fx.Send, Reply: fx.Reply}
	var saves []store.Save
	for _, s := range fx.Save {
		saves = append(saves, store.Save{Key: savePrefix + s.Key, Value: s.Value})
	}
	if c.Store.Keep(saves...); fx.Publish != nil {
		out.After = append(out.After, c.wake)
	}
	return out
}

// look returns a Reachable input if the reachable peers have changed.
func (c *Catalogue) look() []clients.Input {
	now := c.Mesh.View.Load().Incarnations()
	if maps.Equal(now, c.reported) {
		return nil
	}
	c.reported = now
	return []clients.Input{clients.Reachable{Peers: now}}
}

// Watch returns a channel that is signalled once at the start and whenever the clients or their networks change. Signals are coalesced.
func (c *Catalogue) Watch() <-chan struct{} {
	ch := make(chan struct{}, 1)
	queue.Wake(ch)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.watchers = append(c.watchers, ch)
	return ch
}

func (c *Catalogue) wake(context.Context) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, ch := range c.watchers {
		queue.Wake(ch)
	}
}

// Follow calls changed at the start and after each change of the view, until ctx ends.
func (c *Catalogue) Follow(ctx context.Context, changed func([]clients.Status)) error {
	for news := c.Watch(); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-news:
			changed(c.All())
		}
	}
}

// All returns all clients, the oldest first. The caller must not modify them.
func (c *Catalogue) All() []clients.Status { return c.loop.View().Clients }

// privateKey returns the key of an identity. ok is false if this host does not have it.
func (c *Catalogue) privateKey(id clients.Identity) (key [32]byte, ok bool) {
	if secret, ok := c.secretOf(id); ok {
		return id.Private(secret), true
	}
	return key, false
}

// secretOf returns what the key of an identity is derived from.
func (c *Catalogue) secretOf(id clients.Identity) (secret [32]byte, ok bool) {
	if id.Secret == 0 {
		return c.Private, id.Home == c.Mesh.View.Load().Self.Name
	}
	for _, s := range c.Secrets() {
		if s.ID == id.Secret {
			return s.PSK, true
		}
	}
	return secret, false
}

// Yield takes the clients of the network that this host joins, and frees the addresses of those that it drops.
func (c *Catalogue) Yield(ctx context.Context, in clients.Yield) error {
	if _, err := c.loop.Call(ctx, in); err != nil {
		return err
	}
	if c.Addresses != nil {
		c.freeAddresses(ctx) // Register would do so too late: the network must not hear of them
	}
	return nil
}
