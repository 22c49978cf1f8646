package names

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	goruntime "runtime"
	"slices"
	"sync"
	"syscall"
	"time"

	"weave.example/weave/dns"
	"weave.example/weave/dns/server"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/stack"
	overlay "weave.example/weave/stack/host"
)

// On a bridge, the server takes the first free port of this unassigned range in place of port 53. The ports are privileged, so that no
// user's program can get the queries.
const firstPort, lastPort = 334, 343

// listening holds the server's sockets. A bridge has at least two service addresses. The one for containers is the same on every host and
// answers only through the bridge. The other is unique to the host.
type listening struct {
	address netip.AddrPort // given to containers
	host    netip.AddrPort // for programs on the host
	packets []net.PacketConn
	streams []net.Listener
	missing []netip.Addr // the service addresses whose sockets could not be opened
	port    uint16       // of the sockets on the host; the kernel redirects queries to it, unless it is that of address
}

// open opens the server's sockets, on the service addresses unless a listen address is configured.
func (l *Server) open(ctx context.Context) (err error) {
	at := l.Cfg.Listen
	l.address, l.host = advertised(at, l.Own)
	l.port = l.address.Port()
	var serves func(netip.Addr) bool
	switch {
	case at.IsValid() && at.Addr().IsUnspecified():
		serves = localClients(l.Bridge)
		err = l.listenEverywhere(ctx)
	case at.IsValid():
		err = l.listen(ctx, at, socketsForNames())
	case l.Stack != nil:
		if err = l.listenIn(l.Stack, runtime.ServiceAddress()); err != nil {
			err = fmt.Errorf("serve names on the overlay: %w", err)
		}
	default:
		serves = localClients(l.Bridge) // a neighbour can route to the host's own service address
		err = l.listenOnBridge(ctx)
	}
	if err != nil {
		return err
	}
	l.answerDocker(ctx)
	l.upstreams = &server.Upstreams{
		File: l.Cfg.ResolvConf, Fixed: l.Cfg.Upstreams, Fallback: l.Cfg.Fallback, Own: l.listens(),
		OwnRange: runtime.ServiceRange(),
	}
	l.server = l.newServer(0, serves)
	return nil
}

// advertised returns the server's addresses for containers and for programs on the host. listen is the configured address, if any, and own
// the host's service address.
func advertised(listen netip.AddrPort, own netip.Addr) (containers, host netip.AddrPort) {
	port := listen.Port()
	if !listen.IsValid() {
		port = config.PortDNS
	} else if !listen.Addr().IsUnspecified() {
		return listen, listen
	}
	return netip.AddrPortFrom(runtime.ServiceAddress(), port), netip.AddrPortFrom(own, port)
}

// answerDocker serves the containers on Docker's bridge at that bridge's address, as Weave Net did. Only the host's first daemon does so,
// and only if the kernel can redirect their queries to its sockets.
func (l *Server) answerDocker(ctx context.Context) {
	a := l.host.Addr().Unmap()
	if l.Bridge == nil || l.Bridge.Name() != config.BridgeName || !a.Is4() || a.IsLoopback() {
		return
	}
	answer := func() error { return l.Bridge.AnswerDocker(netip.AddrPortFrom(a, l.port)) }
	_ = failure.Try(ctx, l.Log, answer, "cannot serve DNS at the address of Docker's bridge, so containers that ask there get no names")
}

// listenEverywhere listens on all addresses of the host. The bridge gets separate sockets, which distinguish containers from other clients.
func (l *Server) listenEverywhere(ctx context.Context) error {
	var alone listening // probe first: the real sockets share their port and would not detect another server
	if err := alone.listen(ctx, l.Cfg.Listen, 1); err != nil {
		return err
	}
	alone.Close()
	devices := []string{""}
	if l.Bridge != nil {
		devices = []string{l.Bridge.Name(), ""}
	}
	// The kernel picks the first matching socket group: the oldest for IPv6, the newest for IPv4.
	if at, ok := alone.streams[0].Addr().(*net.TCPAddr); ok && at.IP.To4() != nil {
		slices.Reverse(devices)
	}
	return l.listen(ctx, l.Cfg.Listen, socketsForNames(), devices...)
}

func socketsForNames() int { return max(2, goruntime.NumCPU()) }

// listenOnBridge listens on all service addresses of the bridge, including those that an earlier daemon added.
func (l *Server) listenOnBridge(ctx context.Context) error {
	all, err := l.Bridge.ServiceAddresses()
	if err != nil {
		return err
	}
	// If the peer name has changed, so has the bridge's MAC, and containers have stale neighbour entries.
	defer func() {
		for _, a := range all {
			if unheard := l.Bridge.AnnounceService(a); unheard != nil {
				l.Log.Debug("cannot announce a service address", "address", a, "err", unheard)
			}
		}
	}()
	for port := uint16(firstPort); port <= lastPort; port++ {
		if err = l.listenAtServices(ctx, all, port); !errors.Is(err, syscall.EADDRINUSE) {
			break
		}
	}
	if err == nil {
		err = l.Bridge.RedirectNames(netip.AddrPortFrom(l.host.Addr(), l.port), all...)
	}
	if err == nil {
		return nil
	}
	if taken := l.listenAtServices(ctx, all, config.PortDNS); taken != nil {
		return fmt.Errorf("%w; %w (if another name server has port 53 of all addresses, bind it to specific ones, or use --dns-listen-address)", err, taken)
	}
	failure.Note(l.Log, err, "cannot redirect DNS; weave listens on port 53, so other programs cannot have that port of all addresses; "+
		"correct the cause, and restart weave") // the host's rules depend on the port, so it cannot change earlier
	return nil
}

// listenAtServices replaces the sockets with those for a port of the service addresses.
func (l *Server) listenAtServices(ctx context.Context, all []netip.Addr, port uint16) error {
	l.listening.Close()
	l.packets, l.streams, l.port = nil, nil, port
	l.missing = nil
	if err := l.listen(ctx, netip.AddrPortFrom(l.address.Addr(), port), socketsForNames(), l.Bridge.Name()); err != nil {
		return err
	}
	for _, a := range all {
		if a == l.address.Addr() {
			continue
		}
		if l.listenAtService(ctx, &l.listening, a) != nil {
			l.missing = append(l.missing, a)
		}
	}
	return nil
}

// listenAtService adds the sockets for a further service address of the bridge.
func (l *Server) listenAtService(ctx context.Context, to *listening, a netip.Addr) error {
	devices := []string{l.Bridge.Name()}
	if a == l.host.Addr() { // other hosts may have the same old address, so only this one is served off the bridge
		devices = []string{"", l.Bridge.Name()} // the kernel picks the newest group that matches
	}
	return to.listen(ctx, netip.AddrPortFrom(a, l.port), 1, devices...)
}

// listen adds kernel sockets.
func (l *listening) listen(ctx context.Context, at netip.AddrPort, n int, devices ...string) error {
	packets, streams, err := server.Listen(ctx, at, n, devices...)
	l.packets, l.streams = append(l.packets, packets...), append(l.streams, streams...)
	return err
}

// listenIn adds sockets of a user-space network stack.
func (l *listening) listenIn(s Stack, a netip.Addr) error {
	packets, streams, err := s.ListenNames(netip.AddrPortFrom(a, config.PortDNS))
	if err != nil {
		return err
	}
	l.packets, l.streams = append(l.packets, packets), append(l.streams, streams)
	return nil
}

// listens returns the addresses that reach this server. Queries must not be forwarded to them.
func (l *listening) listens() []netip.AddrPort {
	out := []netip.AddrPort{l.address, l.host}
	for _, s := range l.streams { // the packet sockets have the same addresses
		if at, ok := s.Addr().(*net.TCPAddr); ok {
			out = append(out, at.AddrPort())
		}
	}
	return out
}

// Close closes the sockets.
func (l *listening) Close() { server.CloseAll(l.packets, l.streams) }

// ServeSegment serves names in a segment's network namespace until ctx ends. It uses the same service address as the default network.
func (l *Server) ServeSegment(ctx context.Context, number uint16, segment *netlink.Host) error {
	if !runtime.ServiceRange().Contains(l.address.Addr()) {
		return nil
	}
	var own listening
	err := segment.Within(func() error {
		return own.listen(ctx, netip.AddrPortFrom(runtime.ServiceAddress(), config.PortDNS), 1, segment.Name())
	})
	if err != nil {
		return err
	}
	return l.newServer(number, nil).Run(ctx, own.packets, own.streams)
}

// ServeStack is like ServeSegment, for a user-space network stack.
func (l *Server) ServeStack(ctx context.Context, number uint16, s Stack) error {
	var own listening
	if err := own.listenIn(s, runtime.ServiceAddress()); err != nil {
		return err
	}
	return l.newServer(number, nil).Run(ctx, own.packets, own.streams)
}

// ListenForClients opens sockets at an address of the stack that WireGuard clients reach. serve answers there until its context ends.
func (l *Server) ListenForClients(s *overlay.Host, a netip.Addr) (serve func(context.Context) error, err error) {
	at := netip.AddrPortFrom(a, config.PortDNS)
	packets, err := s.ListenUDP(at)
	if err != nil {
		return nil, err
	}
	streams, err := s.ListenTCP(at)
	if err != nil {
		return nil, errors.Join(err, packets.Close())
	}
	return func(ctx context.Context) error {
		return l.server.Run(ctx, []net.PacketConn{packets}, []net.Listener{streams})
	}, nil
}

// Holders returns the records of an address, without those of `weave dns-add ADDRESS`. It returns none on a nil Server.
func (l *Server) Holders(a netip.Addr) (all []dns.Record) {
	if l == nil {
		return nil
	}
	for e := range l.index.At(a) {
		if e.OwnerID != api.Extern {
			all = append(all, *e.Record)
		}
	}
	return all
}

const (
	// askedPerStation limits the service addresses that one MAC can activate, so that a scan cannot exhaust the sockets.
	askedPerStation = 2
	maxService      = 64
	// listenRetry is the pause after an address could not be served.
	listenRetry = 2 * time.Second
)

// serveAsked starts serving names on any service address that a container looks for. A container keeps the address that it was
// created with, which may now belong to another host or to none.
func (l *Server) serveAsked(ctx context.Context) error {
	if l.Cfg.Listen.IsValid() && !l.Cfg.Listen.Addr().IsUnspecified() {
		return nil
	}
	served := map[netip.Addr]bool{}
	for _, at := range l.listens() {
		served[at.Addr()] = true
	}
	asked := map[stack.MAC]int{}
	var servers sync.WaitGroup
	defer servers.Wait()
	for _, a := range l.missing {
		served[a] = true
		servers.Go(func() { l.keepServing(ctx, a, l.listenAtService) })
	}
	for {
		a, by, ok := l.Asked(ctx)
		if !ok {
			return nil
		}
		if served[a] || !runtime.ServiceRange().Contains(a) || asked[by] >= askedPerStation || len(served) >= maxService {
			continue
		}
		served[a] = true
		asked[by]++
		l.Log.Info("a container sends DNS queries to a former address of the name server; serving DNS there too", "address", a)
		servers.Go(func() { l.keepServing(ctx, a, l.listenAlso) })
	}
}

// keepServing serves names at an address until ctx ends. It calls listen for the sockets, if any are needed, and again after a failure.
func (l *Server) keepServing(ctx context.Context, a netip.Addr, listen func(context.Context, *listening, netip.Addr) error) {
	const text = "cannot serve DNS at one of the name server's addresses, so queries that go there get no answer"
	for ; ctx.Err() == nil; wait.Sleep(ctx, listenRetry) {
		var more listening
		err := listen(ctx, &more, a)
		if err == nil {
			failure.Note(l.Log, nil, text, "address", a)
			if len(more.packets) == 0 {
				return
			}
			err = l.server.Run(ctx, more.packets, more.streams)
		}
		more.Close()
		if ctx.Err() == nil {
			failure.Note(l.Log, err, text, "address", a)
		}
	}
}

// listenAlso adds a service address, and the sockets that it needs. It listens before it makes the address reachable.
func (l *Server) listenAlso(ctx context.Context, more *listening, a netip.Addr) error {
	if l.Stack != nil {
		if err := more.listenIn(l.Stack, a); err != nil {
			return err
		}
	} else if l.port == config.PortDNS && !l.Cfg.Listen.IsValid() { // nothing redirects the queries
		if err := more.listen(ctx, netip.AddrPortFrom(a, config.PortDNS), 1, l.Bridge.Name()); err != nil {
			return err
		}
	}
	if l.Bridge == nil {
		return nil
	}
	if err := l.Bridge.AddService(a); err != nil {
		return err
	}
	_ = l.Bridge.AnnounceService(a) // otherwise the container asks again
	return nil
}

// localClients returns a function that reports whether an address belongs to this host or to a container on it. It takes the addresses
// from the bridge's host or, without a bridge, from the daemon's own interfaces.
func localClients(bridge *netlink.Host) func(netip.Addr) bool {
	look := ownAddresses
	if bridge != nil {
		look = bridge.Locals
	}
	locals := netlink.Cached(look)
	return func(a netip.Addr) bool {
		a = a.Unmap().WithZone("")
		return a.IsLoopback() || slices.ContainsFunc(locals(), func(p netip.Prefix) bool { return p.Contains(a) })
	}
}

func ownAddresses() (out []netip.Prefix, err error) {
	addrs, err := server.HostAddrs()
	for _, a := range addrs {
		out = append(out, netip.PrefixFrom(a, a.BitLen()))
	}
	return out, err
}
