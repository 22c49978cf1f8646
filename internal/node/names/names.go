package names

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"maps"
	mathrand "math/rand/v2"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/dns"
	"weave.example/weave/dns/server"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/coreloop"
	"weave.example/weave/internal/node/mesh"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/stack"
)

// Loop owns the dns.Core and the server that reads its index. A nil Loop serves no names, but its methods for looking up and removing names
// may still be called.
type Loop struct {
	*loop
	Host
	index    *dns.Index
	reported map[peer.Name]uint64
	server   *server.Server

	// Changed is called with the owner IDs whose names have changed. It must not block.
	Changed func(ownerIDs ...string)

	upstreams *server.Upstreams
	listening
}

type (
	loop    = coreloop.Loop[dns.Input, dns.View, dns.Reply]
	driver  = coreloop.Driver[dns.Input, dns.View, dns.Reply]
	effects = coreloop.Effects[dns.View, dns.Reply]
)

// Host holds the Loop's dependencies.
type Host struct {
	Name   peer.Name
	Boot   string // the kernel's boot ID; namespaces and their names do not survive a reboot
	Cfg    config.NameConfig
	Store  *store.Store
	Mesh   *mesh.Loop
	Bridge *netlink.Host // nil if Stack has the service addresses
	Stack  Stack
	Own    netip.Addr // the server's address for programs on the host
	// Asked waits until a station on the network looks for a service address. ok is false when ctx ends.
	Asked func(ctx context.Context) (address netip.Addr, by stack.MAC, ok bool)
	// Visible reports whether a client in a segment may see the address a. Nil allows all.
	Visible func(segment uint16, client, a netip.Addr) bool
	Log     *slog.Logger
}

// Stack is the host's user-space network stack, used when there is no bridge.
type Stack interface {
	ListenNames(at netip.AddrPort) (net.PacketConn, net.Listener, error)
}

// Open creates the catalogue and opens the server's sockets.
func Open(ctx context.Context, host Host) (*Loop, error) {
	l, err := newLoop(host)
	if err != nil {
		return nil, err
	}
	return l, l.open(ctx)
}

// newLoop creates the catalogue, without a server.
func newLoop(host Host) (*Loop, error) {
	v := host.Mesh.View.Load()
	if v == nil {
		return nil, errors.New("names: the mesh has no view of itself")
	}
	var seed [32]byte
	_, _ = rand.Read(seed[:]) // never fails, crypto/rand
	core := dns.New(dns.Config{Name: host.Name, Incarnation: v.Self.Incarnation, Domain: host.Cfg.Domain, Rand: mathrand.NewChaCha8(seed)})
	l := &Loop{Host: host, index: core.Index(), Changed: func(...string) {}}
	l.loop = coreloop.New(driver{
		Step: func(now time.Time, in dns.Input) effects { return effectsOf(core.Step(now, in)) }, Deadline: core.Deadline,
		Look: l.look, Tick: dns.Tick{},
		Message: func(from peer.Name, data []byte) dns.Input { return dns.Message{From: from, Data: data} },
	}, host.Mesh, peer.ChannelDNS, host.Store)
	l.Feed(dns.Tick{})
	return l, nil
}

func effectsOf(fx dns.Effects) effects {
	out := effects{Publish: fx.Publish}
	for _, s := range fx.Send {
		out.Send = append(out.Send, coreloop.Message(s))
	}
	for _, r := range fx.Replies {
		out.Replies = append(out.Replies, coreloop.Answer[dns.Reply]{ID: uint64(r.ID), Reply: r})
	}
	return out
}

// Run runs the core and the server until ctx ends.
func (l *Loop) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return l.loop.Run(ctx) })
	g.Go(func() error { return l.serveAsked(ctx) })
	g.Go(func() error {
		err := l.server.Run(ctx, l.packets, l.streams)
		if ctx.Err() != nil {
			return nil
		}
		return err
	})
	return g.Wait()
}

// look returns a Reachable input if the reachable peers have changed.
func (l *Loop) look() []dns.Input {
	v := l.Mesh.View.Load()
	if v == nil {
		return nil
	}
	now := make(map[peer.Name]uint64, len(v.Peers))
	for _, p := range v.Peers {
		now[p.Name] = p.Incarnation
	}
	if maps.Equal(now, l.reported) {
		return nil
	}
	l.reported = now
	return []dns.Input{dns.Reachable{Peers: now}}
}
