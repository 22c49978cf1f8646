package names

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	goruntime "runtime"
	"slices"
	"syscall"

	"weave.example/weave/dns/server"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// listening is where names are served. On a bridge there are at least two addresses: the one that containers are told, which is the
// same on every host and answers by the bridge only, and the host's own.
type listening struct {
	address    netip.AddrPort // told to containers
	host       netip.AddrPort // for programs of the host
	packets    []net.PacketConn
	streams    []net.Listener
	redirected bool // nftables redirects to another port what is for service addresses
}

// OpenService gives the bridge its service addresses, unless names are served at
// another; own is for programs of the host. It comes before attachments are made, which get a route to them.
func OpenService(bridge *netlink.Host, cfg config.NameConfig, own netip.Addr) error {
	if cfg.Domain == "" {
		return nil
	}
	bridge.AnswerNames(cfg.Listen)
	if cfg.Listen.IsValid() && !cfg.Listen.Addr().IsUnspecified() {
		return nil
	}
	return bridge.EnsureService([]netip.Addr{runtime.ServiceAddress(), own}, !cfg.Listen.IsValid())
}

// open opens the sockets, at service addresses unless another is asked for.
func (l *Loop) open(ctx context.Context) (err error) {
	at := l.Cfg.Listen
	l.address, l.host = at, at
	if !at.IsValid() {
		l.address, l.host = netip.AddrPortFrom(runtime.ServiceAddress(), config.PortDNS), netip.AddrPortFrom(l.Own, config.PortDNS)
	} else if at.Addr().IsUnspecified() {
		l.address, l.host = netip.AddrPortFrom(runtime.ServiceAddress(), at.Port()), netip.AddrPortFrom(l.Own, at.Port())
	}
	var serves func(netip.Addr) bool
	switch {
	case at.IsValid() && at.Addr().IsUnspecified():
		serves = newLocalClients(l.Bridge).has
		err = l.listenEverywhere(ctx)
	case at.IsValid():
		l.packets, l.streams, err = server.Listen(ctx, at, socketsForNames())
	case l.Stack != nil:
		if err = l.listenIn(l.Stack, runtime.ServiceAddress()); err != nil {
			err = fmt.Errorf("serve names on the overlay: %w", err)
		}
	default:
		err = l.listenOnBridge(ctx)
	}
	if err != nil {
		return err
	}
	l.upstreams = &server.Upstreams{
		File: l.Cfg.ResolvConf, Fixed: l.Cfg.Upstreams, Fallback: l.Cfg.Fallback, Own: l.listens(),
		OwnRange: runtime.ServiceRange(),
	}
	l.server = l.newServer(0, serves)
	return nil
}

// newServer makes the one for those in a segment.
func (l *Loop) newServer(segment uint16, serves func(netip.Addr) bool) *server.Server {
	cfg := server.Config{Index: l.index, Domain: l.Cfg.Domain, TTL: l.Cfg.TTL, Upstreams: l.upstreams, Serves: serves, Log: l.Log}
	if l.Tells != nil {
		cfg.Tells = func(client, a netip.Addr) bool { return l.Tells(segment, client.Unmap(), a) }
	}
	return server.New(cfg)
}

// listenEverywhere listens at all addresses of the host. Containers on the bridge have sockets of their own, which tell them from
// others who reach the host.
func (l *Loop) listenEverywhere(ctx context.Context) error {
	var alone listening // sockets for several interfaces share their port, so somebody else who has it would not be noticed
	if err := alone.listen(ctx, l.Cfg.Listen, 1, ""); err != nil {
		return err
	}
	alone.Close()
	devices := []string{""}
	if l.Bridge != nil {
		devices = []string{l.Bridge.Name(), ""}
	}
	// The kernel takes the first group of sockets that fits: of IPv6 sockets that is the oldest, of IPv4 ones the newest.
	if at, ok := alone.streams[0].Addr().(*net.TCPAddr); ok && at.IP.To4() != nil {
		slices.Reverse(devices)
	}
	return l.listen(ctx, l.Cfg.Listen, socketsForNames(), devices...)
}

func socketsForNames() int { return max(2, goruntime.NumCPU()) }

// listenOnBridge listens at all service addresses that the bridge has: those of now, and those that an earlier daemon had.
func (l *Loop) listenOnBridge(ctx context.Context) error {
	all, err := l.Bridge.ServiceAddresses()
	if err != nil {
		return err
	}
	// Under another name the bridge has another MAC than containers have noted with its addresses.
	defer func() {
		for _, a := range all {
			if unheard := l.Bridge.AnnounceService(a); unheard != nil {
				l.Log.Debug("a service address was not announced", "address", a, "err", unheard)
			}
		}
	}()
	err = l.listen(ctx, l.address, socketsForNames(), l.Bridge.Name())
	if errors.Is(err, syscall.EADDRINUSE) {
		return l.redirectPort(ctx, err)
	}
	if err != nil {
		return err
	}
	if undo := l.Bridge.RedirectService(config.PortDNS, netip.AddrPort{}); undo != nil {
		l.Log.Debug("cannot look for redirections", "err", undo)
	}
	for _, a := range all {
		at := netip.AddrPortFrom(a, config.PortDNS)
		if at == l.address {
			continue
		}
		devices := []string{l.Bridge.Name()}
		if at == l.host { // others may have an address of before as well: each answers by its own bridge
			devices = append(devices, "")
		}
		if err := l.listen(ctx, at, 1, devices...); err != nil {
			l.Log.Warn("names are not served at one of the host's addresses", "address", a, "err", err)
		}
	}
	return nil
}

// listen opens more sockets.
func (l *listening) listen(ctx context.Context, at netip.AddrPort, n int, devices ...string) error {
	packets, streams, err := server.ListenAt(ctx, at, n, devices...)
	l.packets, l.streams = append(l.packets, packets...), append(l.streams, streams...)
	return err
}

// listenIn opens sockets of a stack in this process.
func (l *listening) listenIn(s Stack, a netip.Addr) error {
	packets, streams, err := s.ListenNames(netip.AddrPortFrom(a, config.PortDNS))
	if err != nil {
		return err
	}
	l.packets, l.streams = append(l.packets, packets), append(l.streams, streams)
	return nil
}

// redirectPort listens at another port where somebody has port 53 of all addresses, and
// has the kernel redirect there what is for it. taken is what listening said.
func (l *Loop) redirectPort(ctx context.Context, taken error) error {
	if err := l.listen(ctx, netip.AddrPortFrom(l.host.Addr(), 0), socketsForNames(), "", l.Bridge.Name()); err != nil {
		return err
	}
	to := netip.AddrPortFrom(l.host.Addr(), l.streams[0].Addr().(*net.TCPAddr).AddrPort().Port())
	if err := l.Bridge.RedirectService(config.PortDNS, to); err != nil {
		l.Close()
		return fmt.Errorf("%w; %w (another name server has port %d of all addresses; have it listen on single ones, or use --dns-listen-address)", taken, err, config.PortDNS)
	}
	l.redirected = true
	l.Log.Info("another name server has port 53 of all addresses: names are served at another port, and nftables leads there", "port", to.Port())
	return nil
}

// listens is where queries reach this server: they must not be sent on to there.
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
func (l *listening) Close() {
	for _, c := range l.packets {
		_ = c.Close()
	}
	for _, s := range l.streams {
		_ = s.Close()
	}
}
