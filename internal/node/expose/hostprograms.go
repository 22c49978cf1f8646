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

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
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
	return e.stackFor(to.at.Addr()).Dial(ctx, "tcp", to.at)
}

// stackFor returns the stack through which a host without a bridge reaches an address.
func (e *Exposure) stackFor(a netip.Addr) *overlay.Host {
	if within(e.Exposed(), a) {
		return e.Presence.Host
	}
	return cmp.Or(e.Networks.at(a).stack, e.Presence.Host)
}

// forPrograms resolves a name or an address for a program on this host, and makes sure that the host can reach it until ctx ends.
func (e *Exposure) forPrograms(ctx context.Context, to api.Destination) ([]netip.Addr, error) {
	p, err := e.lookup(to)
	switch {
	case err != nil:
		return nil, api.Invalid(err.Error())
	case p.Segment != 0:
		return p.addrs, e.Networks.visit(ctx, p.Name)
	case e.Bridge != nil && !slices.ContainsFunc(p.addrs, e.inSharedNetwork):
		return p.addrs, e.ensureExposed(ctx)
	}
	return e.reachableAddrs(ctx, p.addrs)
}

// Dial implements api.Dial.
func (e *Exposure) Dial(ctx context.Context, q api.DialRequest) (net.Conn, error) {
	addrs, err := e.forPrograms(ctx, q.Destination)
	if err != nil {
		return nil, err
	}
	to := overlay.WithPort(addrs, q.Port)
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
func (e *Exposure) Ping(ctx context.Context, to api.Destination) (netip.Addr, time.Duration, error) {
	addrs, err := e.forPrograms(ctx, to)
	if err != nil {
		return netip.Addr{}, 0, err
	}
	if e.Presence == nil {
		took, err := pingByKernel(ctx, addrs[0])
		return addrs[0], took, err
	}
	p, err := e.stackFor(addrs[0]).NewPinger(addrs[0])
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

// reachableAddrs returns the addresses of the default network whose replies can reach the host. It exposes the host if some need that.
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
		return nil, api.Invalid(fmt.Sprintf("%s is in no subnet that this host is in: %s first, or 'weave expose ADDRESS/LENGTH' with a free address of its subnet",
			addrs[0], e.exposeAdvice(addrs[0])))
	}
	return all, nil
}

// reachable reports whether replies from a can reach this host at one of the exposed addresses.
func (e *Exposure) reachable(exposed []netip.Prefix, a netip.Addr) bool {
	if e.Wiring != nil && e.Wiring.Has(a) { // local containers have a route to the host
		return true
	}
	has := func(s runtime.Site) bool { return s.Subnet.Contains(a) }
	if e.Presence != nil && slices.ContainsFunc(runtime.SitesFor(exposed, e.Ports.Sites()), has) {
		return true
	}
	return within(exposed, a)
}

// lookup resolves a word for the host's programs. The place has the addresses of fit holders, only those of IPv4 if there are any, and first
// those in the host's subnets.
func (e *Exposure) lookup(to api.Destination) (place, error) {
	return e.lookupIn(to, e.holders)
}

func (e *Exposure) lookupIn(to api.Destination, holders func(directory.Ref) []dns.Record) (place, error) {
	p, err := e.locate(to.Host, to.Network, holders)
	if slices.ContainsFunc(p.addrs, netip.Addr.Is4) {
		p.addrs = slices.DeleteFunc(p.addrs, netip.Addr.Is6)
	}
	far := func(a netip.Addr) bool { return !within(e.Exposed(), a) }
	fit := e.fit(p)
	p.addrs = append(slices.DeleteFunc(slices.Clone(fit), far), slices.DeleteFunc(fit, func(a netip.Addr) bool { return !far(a) })...)
	return p, err
}

// lookupName implements api.LookupName. Scripts ask it whether a name is registered, so only the name server answers for a word that could
// be such a name and is no ID.
func (e *Exposure) lookupName(_ context.Context, q api.NameRef) ([]netip.Addr, error) {
	listed := false // the directory has answered
	p, err := e.lookupIn(api.Destination{Host: q.Name, Network: q.Network}, func(ref directory.Ref) []dns.Record {
		if all := e.Names.Lookup(ref.Name); ref.Host == "" && len(all) > 0 {
			return all
		}
		_, by := e.Directory().Find(ref)
		if listed = ref.Addr.IsValid() || by == directory.ByID || by == directory.ByIDPrefix || strings.ContainsAny(q.Name, "/@"); !listed {
			return nil
		}
		return e.holders(ref)
	})
	missing := isUnknown(err)
	inNetwork := e.parse(q.Name).Network != "" || q.Network != "" || p.Name != "" // the word, the request or the answer names one
	switch {
	case err != nil && (!missing || strings.Contains(q.Name, "@")):
		return nil, api.Invalid(err.Error())
	case e.Names == nil && !listed:
		return nil, &api.Error{Kind: api.KindUnsupported, Text: api.NoNames}
	case e.Bridge != nil && !listed && !inNetwork && (missing || len(e.Networks.interfaces()) == 0):
		return nil, &api.Error{Kind: api.KindUnsupported, Text: "this host's programs ask its name server"}
	}
	return slices.DeleteFunc(p.addrs, netip.Addr.Is6), nil // an empty list is a valid answer
}
