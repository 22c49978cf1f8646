package expose

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	overlay "weave.example/weave/stack/host"
)

// HostProxy implements api.SetHostProxy.
func (e *Exposure) HostProxy(ctx context.Context, q api.HostProxyRequest) (reply api.HostProxy, _ error) {
	if e.Presence == nil {
		return reply, api.Invalid("this host has a bridge: 'weave expose' puts it on the network, and its programs reach containers without a proxy")
	}
	if at, _ := netip.ParseAddrPort(q.At); q.Outside && !at.Addr().IsLoopback() {
		return reply, api.Invalid("with --outside, anybody who reaches " + q.At + " could use this host as a relay; let the proxy listen on 127.0.0.1, and forward the port by ssh")
	}
	net, err := e.network(q.Network)
	if err == nil && q.At != "" && net.Segment == 0 {
		err = e.ensureExposed(ctx)
	}
	if err == nil {
		err = e.sem.Acquire(ctx, 1)
	}
	if err != nil {
		return reply, err
	}
	defer e.sem.Release(1)
	before := e.state
	e.state.Proxy, e.state.ProxyNetwork, e.state.ProxyOutside = q.At, q.Network, q.Outside
	if err := e.openHostProxy(ctx); err != nil {
		e.state = before
		return reply, api.Invalid(errors.Join(err, e.openHostProxy(ctx)).Error())
	}
	was := api.HostProxyRequest{At: before.Proxy, Network: before.ProxyNetwork, Outside: before.ProxyOutside}
	return api.HostProxy{At: q.At, Warnings: proxyWarnings(was, q)}, e.save()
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
	return []string{fmt.Sprintf("a host has one proxy, so this replaces that of '%s %s'", command, was.At)}
}

// openHostProxy starts, moves or stops the proxy for the host's programs, as e.state requires.
func (e *Exposure) openHostProxy(ctx context.Context) error {
	if e.proxy != nil && (e.state.Proxy == "" || e.proxy.Addr().String() != e.state.Proxy) {
		err := e.proxy.Close()
		if e.proxy = nil; err != nil {
			return err
		}
	}
	e.proxied.Store(&api.HostProxyRequest{Network: e.state.ProxyNetwork, Outside: e.state.ProxyOutside})
	if e.proxy != nil || e.state.Proxy == "" {
		return nil
	}
	var err error
	e.proxy, err = e.Presence.ServeProxy(ctx, e.state.Proxy, e.forProxy)
	return err
}

// forProxy is the proxy's overlay.Resolver.
func (e *Exposure) forProxy(ctx context.Context, host string) ([]netip.Addr, overlay.Dialer, error) {
	q := e.proxied.Load()
	to := api.Destination{Host: host, Network: q.Network}
	inside := func(ctx context.Context, _ string, at netip.AddrPort) (net.Conn, error) {
		return e.connect(ctx, destination{at: at})
	}
	if q.Outside && e.isOutside(host) {
		limited, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		addrs, err := net.DefaultResolver.LookupNetIP(limited, "ip", host)
		for i := range addrs {
			addrs[i] = addrs[i].Unmap()
		}
		return addrs, overlay.DialOutside, err
	}
	p, err := e.lookup(to)
	if _, isName := netip.ParseAddr(host); isName == nil && err == nil && p.Segment == 0 { // a container may have any address
		return p.addrs, inside, nil
	}
	addrs, err := e.forPrograms(ctx, to)
	return addrs, inside, err
}

// isOutside reports whether a name or an address belongs to none of the networks. Names in weave's domain never leave it.
func (e *Exposure) isOutside(host string) bool {
	a, err := netip.ParseAddr(host)
	if err != nil {
		name := e.parse(host).Name // a network may be called like a top-level domain, so its name alone says nothing
		ours := e.Names != nil && strings.Contains(host, ".") && e.Cfg.Names.Domain.Holds(dns.Canonical(host))
		return !ours && len(e.Names.Lookup(name)) == 0
	}
	a = a.Unmap()
	all := slices.Concat(e.Exposed(), []netip.Prefix{e.Cfg.Addresses.Range, e.Cfg.Addresses.V6})
	return !within(all, a) && !e.reachable(e.Exposed(), a) && e.homeOf(a).Segment == 0
}
