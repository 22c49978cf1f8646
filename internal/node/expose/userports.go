package expose

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync/atomic"
	"syscall"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
	overlay "weave.example/weave/stack/host"
)

// forwarder forwards ports of the host to others; bridgePorts and carriedPorts do.
type forwarder interface {
	// Forward forwards these ports and no others. What is connected stays so unless
	// its port is forwarded no more.
	Forward(list []runtime.Forwarding) error
}

// carriedPorts forwards ports without the kernel: this process listens, and carries
// each connection. It belongs to Services.
type carriedPorts struct {
	listen func(key carriedKey, to overlay.Target) (*overlay.Forward, error)
	open   map[carriedKey]*carriedPort
}

type carriedKey struct {
	proto string
	at    netip.AddrPort
}

type carriedPort struct {
	forward *overlay.Forward
	at      netip.Addr
	targets atomic.Pointer[[]netip.AddrPort]
}

// newRelayedPorts forwards ports where there is no bridge.
func newRelayedPorts(host *overlay.Host) *carriedPorts {
	return &carriedPorts{open: map[carriedKey]*carriedPort{}, listen: func(key carriedKey, to overlay.Target) (*overlay.Forward, error) {
		own := func(p netip.Prefix) bool { return p.Addr() == key.at.Addr() }
		if slices.ContainsFunc(host.Addresses(), own) { // on the network's side
			return host.Import(key.proto, key.at, to)
		}
		return host.Publish(key.proto, key.at, to)
	}}
}

// Forward implements forwarder. Of a port that cannot be had for several addresses, the first is said.
func (u *carriedPorts) Forward(list []runtime.Forwarding) error {
	wanted, said := make(map[carriedKey]bool, len(list)), map[carriedKey]bool{}
	for _, f := range list {
		wanted[carriedKey{f.Proto, f.At}] = true
	}
	var errs []error
	for key, p := range u.open {
		if !wanted[key] {
			delete(u.open, key)
			errs = append(errs, p.forward.Close())
		}
	}
	for _, f := range list {
		key := carriedKey{f.Proto, f.At}
		if p := u.open[key]; p != nil {
			if !slices.Equal(*p.targets.Load(), f.Targets) {
				p.targets.Store(new(f.Targets))
				p.forward.Retarget(f.Targets)
			}
			continue
		}
		p := &carriedPort{at: key.at.Addr()}
		p.targets.Store(new(f.Targets))
		var err error
		port := portKey(f)
		if p.forward, err = u.listen(key, p.target); err == nil {
			u.open[key] = p
		} else if !lacksIPv6(key.at.Addr(), err) && !said[port] {
			said[port] = true
			errs = append(errs, api.BadRequest(err.Error()))
		}
	}
	return errors.Join(errs...)
}

// lacksIPv6 tells that the host has no IPv6 to listen with, where nobody asked for it.
func lacksIPv6(at netip.Addr, err error) bool {
	return at.Is6() && (at.IsUnspecified() || at.IsLoopback()) && (errors.Is(err, syscall.EAFNOSUPPORT) || errors.Is(err, syscall.EADDRNOTAVAIL))
}

// target gives a connection its targets: one by chance, and the others in case
// that it does not answer, those of the other family last.
func (p *carriedPort) target(context.Context) ([]netip.AddrPort, error) {
	list := slices.Clone(*p.targets.Load()) // never empty: such a port is closed
	rand.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	slices.SortStableFunc(list, func(a, b netip.AddrPort) int { return cmp.Compare(p.strange(a), p.strange(b)) })
	return list, nil
}

// strange is 1 for targets of another family than the port's.
func (p *carriedPort) strange(t netip.AddrPort) int {
	if t.Addr().Is4() == p.at.Is4() {
		return 0
	}
	return 1
}
