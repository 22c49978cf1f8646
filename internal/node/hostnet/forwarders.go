package hostnet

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

func keyOf(p Port) relayKey { return relayKey{p.Proto, p.At, p.ProxyProtocol} }

// A listenFunc begins to relay one port.
type listenFunc func(Port) (*overlay.Forward, error)

func newRelayedPorts(listen listenFunc) *relayedPorts {
	return &relayedPorts{listen: listen, open: map[relayKey]*overlay.Forward{}}
}

// forward relays exactly these ports. If a port fails on several addresses, only the first error is returned.
func (u *relayedPorts) forward(list []Port) error {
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

// splitPorts separates the ports that the kernel forwards from those that this process relays. The kernel cannot write a PROXY header.
func splitPorts(list []Port) (forwarded []runtime.Forwarding, relayed []Port) {
	var plain []runtime.Forwarding
	for _, p := range list {
		if p.ProxyProtocol {
			relayed = append(relayed, p)
		} else {
			plain = append(plain, p.Forwarding)
		}
	}
	forwarded, loopback := splitLoopback(plain)
	for _, f := range loopback {
		relayed = append(relayed, Port{Forwarding: f})
	}
	return forwarded, relayed
}

// splitLoopback is like splitPorts for ports without a header. A wildcard port of IPv4 is in both lists. One of IPv6 is only relayed, as
// Docker's are, so that the host's rules for incoming connections apply to it: the host may have a public address that its user never chose.
func splitLoopback(list []runtime.Forwarding) (forwarded, relayed []runtime.Forwarding) {
	forwarded = make([]runtime.Forwarding, 0, len(list))
	relayed = make([]runtime.Forwarding, 0, len(list))
	both := map[relayKey][]netip.AddrPort{} // targets of both families, since localhost may resolve to either
	for _, f := range list {
		if f.At.Addr().IsUnspecified() {
			both[portKey(f)] = append(both[portKey(f)], f.Targets...)
		}
	}
	for _, f := range list {
		at := f.At.Addr()
		toLoopback := slices.ContainsFunc(f.Targets, func(t netip.AddrPort) bool { return t.Addr().IsLoopback() })
		if at.IsLoopback() || at == netip.IPv6Unspecified() || toLoopback {
			relayed = append(relayed, f)
			continue
		}
		forwarded = append(forwarded, f)
		if at.IsUnspecified() {
			f.At = netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), f.At.Port())
			f.Targets = both[portKey(f)]
			relayed = append(relayed, f)
		}
	}
	return forwarded, relayed
}

// portKey returns a forwarding's protocol and port, without its address.
func portKey(f runtime.Forwarding) relayKey {
	return relayKey{proto: f.Proto, at: netip.AddrPortFrom(netip.Addr{}, f.At.Port())}
}
