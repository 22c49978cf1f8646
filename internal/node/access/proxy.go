package access

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/peercred"
	overlay "weave.example/weave/stack/host"
)

// A Proxy speaks SOCKS5 and HTTP to programs that have no route to containers.
type Proxy struct {
	*Programs
	Domain dns.Domain
	Listen func(ctx context.Context, at string, resolve overlay.Resolver) (*overlay.Proxy, error)

	server   *overlay.Proxy                       // guarded by the Exposure's lock, like the saved settings
	settings atomic.Pointer[api.HostProxyRequest] // for the connections
}

// Restore starts the saved proxy unless it runs. It tries until that works or ctx ends.
func (px *Proxy) Restore(ctx context.Context) {
	start := func() error {
		if px.server != nil {
			return nil
		}
		return px.open(ctx, px.Host.saved.proxy)
	}
	_ = failure.Try(ctx, px.Host.cfg.Log, func() error { return px.Host.locked(ctx, start) },
		"the proxy for this host's programs does not run; free its address, or give 'weave proxy' another")
}

// Set implements api.SetHostProxy.
func (px *Proxy) Set(ctx context.Context, q api.HostProxyRequest) (reply api.HostProxy, _ error) {
	switch at, _ := netip.ParseAddrPort(q.At); {
	case q.At == "" || at.Addr().IsLoopback():
	case q.Outside:
		return reply, api.Invalid("with --outside, anybody who reaches " + q.At + " could use this host as a relay; let the proxy listen on 127.0.0.1, and forward the port by ssh")
	case !q.Public:
		return reply, api.Invalid("the proxy knows its owner only on loopback; let it listen on 127.0.0.1, or add --public to serve all who reach " + q.At)
	}
	net, err := px.Host.Network(q.Network)
	if err == nil && q.At != "" && net.Segment == 0 {
		err = px.ensureExposed(ctx)
	}
	if err != nil {
		return reply, err
	}
	err = px.Host.changeProxy(ctx, func(saved *api.HostProxyRequest) error {
		q, err := px.openFree(ctx, q)
		if err != nil {
			return api.Invalid(errors.Join(err, px.open(ctx, *saved)).Error())
		}
		reply = api.HostProxy{At: q.At, Warnings: proxyWarnings(*saved, q)}
		*saved = q
		return nil
	})
	px.Restore(context.WithoutCancel(ctx)) // the request may have replaced a proxy that failed, or lost one that ran
	return reply, err
}

// proxyWarnings says what a request does to the earlier proxy, unless that is what its words say.
func proxyWarnings(was, now api.HostProxyRequest) []string {
	switch {
	case was.At == "" && now.At == "":
		return []string{"no proxy was running"}
	case was.At == "" || now.At == "" || was == now:
		return nil
	}
	command := "weave proxy"
	if was.Network != "" {
		command += " --network " + was.Network
	}
	if was.Outside {
		command += " --outside"
	}
	if was.Public {
		command += " --public"
	}
	return []string{fmt.Sprintf("a host has one proxy, so this replaces that of '%s %s'", command, was.At)}
}

// openFree is like open, but obeys OrNext. It returns the request with the address that it has used.
func (px *Proxy) openFree(ctx context.Context, q api.HostProxyRequest) (api.HostProxyRequest, error) {
	orNext := q.OrNext
	q.OrNext = false
	for {
		err := px.open(ctx, q)
		if !orNext || !errors.Is(err, syscall.EADDRINUSE) {
			return q, err
		}
		at := netip.MustParseAddrPort(q.At)
		q.At = netip.AddrPortFrom(at.Addr(), at.Port()+1).String()
		orNext = at.Port() < math.MaxUint16-1
	}
}

// open starts, moves or stops the proxy. One that ceases to be public ends its connections.
func (px *Proxy) open(ctx context.Context, q api.HostProxyRequest) (err error) {
	if px.server != nil && (px.server.Addr().String() != q.At || px.settings.Load().Public && !q.Public) {
		err := px.server.Close()
		px.server = nil
		if err != nil {
			return err
		}
	}
	px.settings.Store(&q)
	if px.server == nil && q.At != "" {
		px.server, err = px.Listen(ctx, q.At, px.resolve)
	}
	return err
}

var errStranger = fmt.Errorf("%w: this proxy serves only its owner and root; "+
	"run your own 'weave proxy', and use the address that it prints", overlay.ErrForbidden)

// resolve is the proxy's overlay.Resolver.
func (px *Proxy) resolve(ctx context.Context, host string) ([]netip.Addr, overlay.Dialer, error) {
	q := px.settings.Load()
	if !q.Public && !peercred.OwnerOrRoot(overlay.Client(ctx), overlay.Server(ctx)) {
		return nil, nil, errStranger
	}
	to := api.Destination{Host: host, Network: q.Network}
	inside := func(ctx context.Context, _ string, at netip.AddrPort) (net.Conn, error) {
		return px.Stack.Dial(ctx, at)
	}
	if q.Outside && px.isOutside(host) {
		limited, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		addrs, err := net.DefaultResolver.LookupNetIP(limited, "ip", host)
		for i := range addrs {
			addrs[i] = addrs[i].Unmap()
		}
		return addrs, overlay.DialOutside, err
	}
	p, err := px.lookup(to)
	if _, isName := netip.ParseAddr(host); isName == nil && err == nil && p.Segment == 0 { // a container may have any address
		return p.Addrs, inside, nil
	}
	addrs, err := px.forPrograms(ctx, to)
	return addrs, inside, err
}

// isOutside reports whether a name or an address belongs to none of the networks. Names in weave's domain never leave it.
func (px *Proxy) isOutside(host string) bool {
	a, err := netip.ParseAddr(host)
	if err != nil {
		name := px.parse(host).Name // a network may be called like a top-level domain, so its name alone says nothing
		ours := px.Names != nil && strings.Contains(host, ".") && px.Domain.Holds(dns.Canonical(host))
		rest, _ := cutNearest(host)
		return !ours && len(px.Names.Lookup(name)) == 0 && len(px.Names.Lookup(px.parse(rest).Name)) == 0
	}
	a = a.Unmap()
	all := slices.Concat(px.Host.Exposed(), []netip.Prefix{px.Addresses.Range, px.Addresses.V6})
	return !within(all, a) && !px.Reachable(a) && px.homeOf(a).Segment == 0
}
