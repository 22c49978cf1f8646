package names

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"weave.example/weave/dns"
	"weave.example/weave/dns/server"
	"weave.example/weave/dns/single"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/cluster/coreloop"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/wiring/keeper"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/stack"
)

// Server owns the dns.Core and the server that reads its index. A nil Server serves no names, but its methods for looking up and removing names
// may still be called.
type Server struct {
	*loop
	ServerConfig
	index    *dns.Index
	reported map[peer.Name]uint64
	carried  peer.Carried
	gone     []peer.Name
	silent   []peer.Name
	seen     seenPeers
	server   *server.Server

	onChange []func(ownerIDs ...string)

	start start
	registry
	upstreams *server.Upstreams
	listening
	interceptions interceptions
	pinsStale     chan struct{} // wakes FollowPins
}

type (
	loop    = coreloop.Loop[dns.Input, dns.View, dns.Reply]
	driver  = coreloop.Driver[dns.Input, dns.View, dns.Reply]
	effects = coreloop.Effects[dns.View, dns.Reply]
)

// ServerConfig holds the Server's dependencies.
type ServerConfig struct {
	Name   peer.Name
	Joined bool // an earlier run had peers
	Cfg    config.NameConfig
	Store  *store.Store
	Mesh   *cluster.Mesh
	Keeper *keeper.Keeper // needed only by Intercept
	Bridge *netlink.Host  // nil if Stack has the service addresses
	Stack  Stack
	Own    netip.Addr // the server's address for programs on the host
	// Asked waits until a station on the network looks for a service address. ok is false when ctx ends.
	Asked func(ctx context.Context) (address netip.Addr, by stack.MAC, ok bool)
	// Visible reports whether a client in a segment may see the address a. Nil allows all.
	Visible func(segment uint16, client, a netip.Addr) bool
	// Forwards reports whether upstream servers may be asked for such a client. Nil allows all.
	Forwards func(segment uint16, client netip.Addr) bool
	// Networks returns the networks of a WireGuard client, as in server.Config.
	Networks func(client netip.Addr) map[string][]netip.Prefix
	// NetworkName returns the name of a segment's network. It may be nil.
	NetworkName func(segment uint16) string
	// HomeOf returns the name of the separate network that has an address, or "". It may be nil.
	HomeOf func(netip.Addr) string
	// Claims returns the claims to single services. Nil means that there are none.
	Claims func() *single.View
	// ServiceOf returns the single.Claim.Service of a host's owner, or "". It may be nil.
	ServiceOf func(host peer.Name, ownerID string) string
	// HasService reports whether this host has a container of a service of Compose, running or not, or cannot tell. It may be nil.
	HasService func(service string) (has, unsure bool)
	// Listing reports whether HasService still waits for an engine's first list. It may be nil.
	Listing func() bool
	// HealthOf returns the dns.Record.Health for an owner's records. Nil means that all are fit.
	HealthOf func(ownerID string) string
	Log      *slog.Logger
}

// Stack is the host's user-space network stack, used when there is no bridge.
type Stack interface {
	ListenNames(at netip.AddrPort) (net.PacketConn, net.Listener, error)
}

// OpenServer creates the catalogue and opens the server's sockets.
func OpenServer(ctx context.Context, host ServerConfig) (*Server, error) {
	self := host.Mesh.View.Load().Self
	core := dns.New(dns.Config{Name: host.Name, Incarnation: self.Incarnation, Domain: host.Cfg.Domain, Rand: cluster.NewRand(), Restoring: true})
	l := &Server{ServerConfig: host, index: core.Index(), pinsStale: make(chan struct{}, 1)}
	l.begin(func() bool { return core.Complete() && l.claimsComplete() })
	l.loadBar()
	step := func(now time.Time, in dns.Input) effects {
		fx := core.Step(now, in)
		if _, ok := in.(dns.Restored); ok {
			l.start.restored = true
		}
		switch message, _ := in.(dns.Message); fx.Dismissed {
		case peer.Name{}:
		case message.From: // a peer dismisses itself only before its reset
			host.Mesh.WasReset(fx.Dismissed)
		default:
			host.Mesh.Removed(fx.Dismissed)
		}
		l.review(now)
		if fx.Publish != nil {
			queue.Wake(l.pinsStale)
		}
		return effects{Publish: fx.Publish, Send: fx.Send, Reply: fx.Reply}
	}
	l.loop = coreloop.New(driver{
		Step: step, Deadline: core.Deadline, Look: l.look, Tick: dns.Tick{},
		Message: func(from peer.Name, data []byte) dns.Input { return dns.Message{From: from, Data: data} },
	}, host.Mesh, peer.ChannelDNS, host.Store)
	l.Feed(dns.Tick{}) // publishes the first view
	return l, l.open(ctx)
}

// Run runs the core and the server until ctx ends.
func (l *Server) Run(ctx context.Context) error {
	l.start.until = time.Now().Add(awaitPeers)
	defer time.AfterFunc(awaitPeers, l.Wake).Stop()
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

// Known reports whether the catalogue is complete enough to deny a name. That is soon after the start, and for good.
func (l *Server) Known() bool { return l.start.known.Load() }

// look returns inputs for changes of the reachable peers and of the paths to them.
func (l *Server) look() (all []dns.Input) {
	queue.Wake(l.pinsStale) // the claims to single services may have changed
	if now := l.Mesh.Carried(); !maps.Equal(now, l.carried) {
		l.carried, all = now, append(all, dns.Carried{Peers: now})
	}
	if now := l.Mesh.Silent(); !slices.Equal(now, l.silent) {
		l.silent, all = now, append(all, dns.Silent{Peers: now})
	}
	v := l.Mesh.View.Load()
	if !slices.Equal(v.Gone, l.gone) {
		l.gone, all = v.Gone, append(all, dns.Gone{Peers: v.Gone})
		l.seen.forget(v.Ended)
	}
	now := v.Incarnations()
	if !l.Known() {
		l.start.met = l.start.meets(v)
	}
	if maps.Equal(now, l.reported) {
		l.review(time.Now())
	} else {
		l.reported = now
		l.seen.note(v, l.carried, time.Now())
		all = append(all, dns.Reachable{Peers: now})
	}
	if l.Known() {
		l.savePeers()
	}
	return all
}

var (
	descNames       = prometheus.NewDesc("weave_dns_entries", "Number of DNS entries.", nil, nil)
	descAllNames    = prometheus.NewDesc("weave_dns_known_entries", "Number of DNS entries of all peers.", nil, nil)
	descNameQueries = prometheus.NewDesc("weave_dns_queries_total", "DNS queries, by what became of them.", []string{"result"}, nil)
	descNameDropped = prometheus.NewDesc("weave_dns_dropped_total", "Messages between catalogues of names that were dropped.", []string{"reason"}, nil)
)

// Metrics exports the statistics of names and queries to Prometheus.
type Metrics struct{ Loop *Server }

// Describe implements prometheus.Collector.
func (m Metrics) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(m, ch) }

// Collect implements prometheus.Collector.
func (m Metrics) Collect(ch chan<- prometheus.Metric) {
	count := func(d *prometheus.Desc, n uint64, label string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), label)
	}
	v := m.Loop.View()
	ch <- prometheus.MustNewConstMetric(descNames, prometheus.GaugeValue, float64(v.Own))
	count(descNameDropped, v.Counters.Bad, "malformed")
	count(descNameDropped, v.Counters.Stale, "stale")
	count(descNameDropped, m.Loop.Dropped(), "queue_full")
	ch <- prometheus.MustNewConstMetric(descAllNames, prometheus.GaugeValue, float64(m.Loop.Len()))
	s := m.Loop.server.Stats()
	count(descNameQueries, s.Queries-s.Foreign, "local")
	count(descNameQueries, s.Foreign-s.Cached-s.Joined-s.Refused, "forwarded")
	count(descNameQueries, s.Joined, "joined")
	count(descNameQueries, s.Cached, "cached")
	count(descNameQueries, s.Malformed, "malformed")
	count(descNameQueries, s.Limited, "limited")
	count(descNameQueries, s.Dropped, "dropped")
}
