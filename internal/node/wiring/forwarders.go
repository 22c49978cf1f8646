package wiring

import (
	"errors"
	"net/netip"
	"slices"
	"syscall"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
	overlay "weave.example/weave/stack/host"
)

// relayedPorts forwards ports in user space: this process listens and relays each connection.
type relayedPorts struct {
	listen listenFunc
	open   map[relayKey]*overlay.Forward
}

type relayKey struct {
	proto   string
	at      netip.AddrPort
	proxied bool // a port that gains or loses the PROXY header is opened anew, which ends its connections
}

func keyOf(p HostPort) relayKey { return relayKey{p.Proto, p.At, p.ProxyProtocol} }

// A listenFunc begins to relay one port.
type listenFunc func(HostPort) (*overlay.Forward, error)

func newRelayedPorts(listen listenFunc) *relayedPorts {
	return &relayedPorts{listen: listen, open: map[relayKey]*overlay.Forward{}}
}

// forward relays exactly these ports. If a port fails on several addresses, only the first error is returned.
func (u *relayedPorts) forward(list []HostPort) error {
	wanted := make(map[relayKey]bool, len(list))
	reported := map[relayKey]bool{}
	for _, f := range list {
		wanted[keyOf(f)] = true
	}
	var errs []error
	for key, p := range u.open {
		if !wanted[key] {
			delete(u.open, key)
			errs = append(errs, p.Close())
		}
	}
	for _, f := range list {
		key := keyOf(f)
		if p := u.open[key]; p != nil {
			p.Retarget(f.Targets)
		} else if p, err := u.listen(f); err == nil {
			u.open[key] = p
		} else if !lacksIPv6(f.At.Addr(), err) && !reported[portKey(f.Forwarding)] {
			reported[portKey(f.Forwarding)] = true
			errs = append(errs, api.Invalid(err.Error()))
		}
	}
	return errors.Join(errs...)
}

// lacksIPv6 reports whether listening failed because the host has no IPv6, on an address that weave adds by default.
func lacksIPv6(at netip.Addr, err error) bool {
	return at.Is6() && (at.IsUnspecified() || at.IsLoopback()) && (errors.Is(err, syscall.EAFNOSUPPORT) || errors.Is(err, syscall.EADDRNOTAVAIL))
}

// splitPorts separates the ports that the kernel forwards from those that this process relays. The kernel can neither write a PROXY header
// nor forward from or to loopback addresses. A wildcard port that it forwards is therefore in both lists.
func splitPorts(list []HostPort) (forwarded []runtime.Forwarding, relayed []HostPort) {
	both := map[relayKey][]netip.AddrPort{} // targets of both families, since localhost may resolve to either
	for _, p := range list {
		if p.At.Addr().IsUnspecified() && !p.ProxyProtocol {
			both[portKey(p.Forwarding)] = append(both[portKey(p.Forwarding)], p.Targets...)
		}
	}
	for _, p := range list {
		at := p.At.Addr()
		switch {
		case p.ProxyProtocol, at.IsLoopback(), slices.ContainsFunc(p.Targets, func(t netip.AddrPort) bool { return t.Addr().IsLoopback() }):
		case p.Relayed:
			p.Targets = both[portKey(p.Forwarding)]
		case at.IsUnspecified():
			forwarded = append(forwarded, p.Forwarding)
			p.At = netip.AddrPortFrom(loopbackOf(at), p.At.Port())
			p.Targets = both[portKey(p.Forwarding)]
		default:
			forwarded = append(forwarded, p.Forwarding)
			continue
		}
		relayed = append(relayed, p)
	}
	return forwarded, relayed
}

func loopbackOf(a netip.Addr) netip.Addr {
	if a.Is4() {
		return netip.AddrFrom4([4]byte{127, 0, 0, 1})
	}
	return netip.IPv6Loopback()
}

// portKey returns a forwarding's protocol and port, without its address.
func portKey(f runtime.Forwarding) relayKey {
	return relayKey{proto: f.Proto, at: netip.AddrPortFrom(netip.Addr{}, f.At.Port())}
}
