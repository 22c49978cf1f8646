package expose

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/icmp"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
	overlay "weave.example/weave/stack/host"
)

const (
	pingSize    = 56 // payload in bytes, as in ping(8)
	dialTimeout = 10 * time.Second
)

// destination is an address to connect to, on the overlay or outside it.
type destination struct {
	at      netip.AddrPort
	outside bool
}

// connect opens a TCP connection from this host.
func (e *Exposure) connect(ctx context.Context, to destination) (net.Conn, error) {
	if e.Presence == nil || to.outside {
		return overlay.DialKernel(ctx, "tcp", to.at)
	}
	return e.Presence.Dial(ctx, "tcp", to.at)
}

// forPrograms resolves a host name or address for a program on this host. Without a bridge it exposes the host if that is needed.
func (e *Exposure) forPrograms(ctx context.Context, host string) ([]netip.Addr, error) {
	if e.Bridge != nil {
		if err := e.ensureExposed(ctx); err != nil {
			return nil, err
		}
	}
	addrs, err := e.lookup(host)
	if err != nil {
		return nil, api.Invalid(err.Error())
	}
	if e.Bridge != nil {
		return addrs, nil
	}
	return e.reachableAddrs(ctx, addrs)
}

// Dial implements api.Dial.
func (e *Exposure) Dial(ctx context.Context, host string, port uint16) (net.Conn, error) {
	addrs, err := e.forPrograms(ctx, host)
	if err != nil {
		return nil, err
	}
	to := overlay.WithPort(addrs, port)
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	c, err := overlay.DialFirst(ctx, "tcp", to, func(ctx context.Context, _ string, at netip.AddrPort) (net.Conn, error) {
		c, err := e.connect(ctx, destination{at: at})
		if errors.Is(err, context.DeadlineExceeded) {
			return nil, fmt.Errorf("%s does not answer", at)
		}
		return c, err
	})
	if err != nil {
		return nil, api.Invalid(err.Error())
	}
	return c, nil
}

// Ping implements api.Ping.
func (e *Exposure) Ping(ctx context.Context, host string) (netip.Addr, time.Duration, error) {
	addrs, err := e.forPrograms(ctx, host)
	if err != nil {
		return netip.Addr{}, 0, err
	}
	if e.Presence == nil {
		took, err := pingByKernel(ctx, addrs[0])
		return addrs[0], took, err
	}
	p, err := e.Presence.NewPinger(addrs[0])
	if err != nil {
		return addrs[0], 0, api.Invalid(err.Error())
	}
	defer p.Close()
	took, err := p.Echo(ctx, pingSize)
	return addrs[0], took, err
}

// pingByKernel sends one echo request from a raw socket. That receives all replies to this host, so the request has random data.
func pingByKernel(ctx context.Context, to netip.Addr) (time.Duration, error) {
	network, wildcard := "ip4:icmp", "0.0.0.0"
	if to.Is6() {
		network, wildcard = "ip6:ipv6-icmp", "::"
	}
	c, err := icmp.ListenPacket(network, wildcard)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	request := icmp.Echo{ID: rand.IntN(1 << 16), Seq: 1, Data: binary.BigEndian.AppendUint64(make([]byte, pingSize-8), rand.Uint64())}
	took, err := overlay.Echo(ctx, c, &net.IPAddr{IP: to.AsSlice()}, to.Is6(), request)
	if err != nil {
		return 0, api.Invalid(err.Error())
	}
	return took, nil
}

// exposeTimeout bounds the wait for the host's first address in ensureExposed.
const exposeTimeout = 3 * time.Second

// ensureExposed gives the host an address on the network if it has none. With a bridge it returns an error instead: exposing turns on IP
// forwarding, which is the administrator's decision.
func (e *Exposure) ensureExposed(ctx context.Context) error {
	if len(e.Exposed()) > 0 {
		return nil
	}
	const none = "this host has no address on the network: "
	switch {
	case e.Bridge != nil:
		return api.Invalid(none + "'weave expose' first")
	case e.Addresses == nil:
		return api.Invalid(none + "'weave expose ADDRESS/LENGTH' first, with a free one (addresses are not allocated here)")
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	late := time.AfterFunc(exposeTimeout, func() { // not a deadline: there are reasons only while the request waits
		reason := cmp.Or(strings.Join(e.Addresses.Reasons(OwnerID), "; "), "the other peers have not answered yet")
		cancel(api.Invalid(none + reason + "; 'weave expose' waits for that"))
	})
	defer late.Stop()
	_, err := e.Expose(ctx, api.ExposeRequest{Addresses: []api.AddressSpec{{Allocate: true}}})
	if timeout, ok := errors.AsType[*api.Error](context.Cause(ctx)); ok && err != nil {
		return timeout
	}
	return err
}

// reachableAddrs returns the addresses whose replies can reach a host without a bridge. It exposes the host if some need that.
func (e *Exposure) reachableAddrs(ctx context.Context, addrs []netip.Addr) ([]netip.Addr, error) {
	far := func(a netip.Addr) bool { return !e.reachable(nil, a) }
	near := slices.DeleteFunc(slices.Clone(addrs), far)
	if len(near) == len(addrs) {
		return near, nil
	}
	if err := e.ensureExposed(ctx); err != nil && len(near) == 0 {
		return nil, err
	}
	exposed := e.Exposed()
	all := slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool { return !e.reachable(exposed, a) })
	if len(all) == 0 {
		return nil, api.Invalid(fmt.Sprintf("%s is in no subnet that this host is in: 'weave expose net:SUBNET' first, or 'weave expose ADDRESS/LENGTH' with a free address of its subnet. %s",
			addrs[0], separateHint))
	}
	return all, nil
}

// reachable reports whether replies from a can reach this host at one of the exposed addresses.
func (e *Exposure) reachable(exposed []netip.Prefix, a netip.Addr) bool {
	if e.Wiring != nil && e.Wiring.Has(a) { // local containers have a route to the host
		return true
	}
	within := func(s runtime.Site) bool { return s.Subnet.Contains(a) }
	if e.Presence != nil && slices.ContainsFunc(runtime.SitesFor(exposed, e.Containers.Ports.Sites()), within) {
		return true
	}
	return slices.ContainsFunc(exposed, func(p netip.Prefix) bool { return p.Masked().Contains(a) })
}

// openHostProxy starts, moves or stops the proxy for the host's programs, as e.state requires.
func (e *Exposure) openHostProxy(ctx context.Context) error {
	if e.proxy != nil && (e.state.Proxy == "" || e.proxy.Addr().String() != e.state.Proxy) {
		err := e.proxy.Close()
		if e.proxy = nil; err != nil {
			return err
		}
	}
	if e.proxy != nil || e.state.Proxy == "" {
		return nil
	}
	var err error
	e.proxy, err = e.Presence.ServeProxy(ctx, e.state.Proxy, e.forPrograms)
	return err
}

// HostProxy implements api.SetHostProxy.
func (e *Exposure) HostProxy(ctx context.Context, at string) (string, error) {
	if e.Presence == nil {
		return "", api.Invalid("this host has a bridge: 'weave expose' puts it on the network, and its programs reach containers without a proxy")
	}
	if at != "" {
		if err := e.ensureExposed(ctx); err != nil {
			return "", err
		}
	}
	if err := e.sem.Acquire(ctx, 1); err != nil {
		return "", err
	}
	defer e.sem.Release(1)
	before := e.state.Proxy
	e.state.Proxy = at
	if err := e.openHostProxy(ctx); err != nil {
		e.state.Proxy = before
		return "", api.Invalid(err.Error())
	}
	return at, e.save()
}

// lookup resolves an address, or a name in the network's catalogue to IPv4 addresses, for the host's programs.
func (e *Exposure) lookup(name string) ([]netip.Addr, error) {
	if a, err := netip.ParseAddr(name); err == nil {
		return []netip.Addr{a}, nil
	}
	if e.Names == nil {
		return nil, fmt.Errorf("names are switched off (--no-dns): give an address")
	}
	var out []netip.Addr
	for _, r := range e.Names.Lookup(name) {
		if r.Addr.Is4() {
			out = append(out, r.Addr)
		}
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("no container is called %s", name)
	}
	return e.Names.Fit(name, out), nil
}

// lookupName implements api.LookupName.
func (e *Exposure) lookupName(_ context.Context, q api.NameRef) ([]netip.Addr, error) {
	addrs, _ := e.lookup(q.Name) // an empty list is a valid answer
	return addrs, nil
}
