package wiring

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/wiring/rootless"
	"weave.example/weave/runtime"
	overlay "weave.example/weave/stack/host"
)

// UserStack is the Stack of a host without a bridge.
type UserStack struct {
	main     *rootless.Presence // of segment 0
	wiring   *rootless.Wiring
	segments Segments
	sites    func() []runtime.Site
	relayed  *relayedPorts

	others sync.Map // a heldStack by the number of its segment
}

// A heldStack is the stack of a segment other than 0, while the host has addresses there.
type heldStack struct {
	*rootless.Presence
	release func() // of the segment
}

// newUserStack returns the Stack for the results of rootless.Open. segments must be those of package rootless.
func newUserStack(main *rootless.Presence, wiring *rootless.Wiring, segments Segments, sites func() []runtime.Site) *UserStack {
	u := &UserStack{main: main, wiring: wiring, segments: segments, sites: sites}
	u.relayed = newRelayedPorts(u.listen)
	return u
}

// Link implements Stack.
func (u *UserStack) Link(segment uint16) HostLink {
	l := HostLink{MAC: runtime.MAC(u.main.MAC())}
	if segment == 0 {
		l.Addresses = u.main.Exposed()
	} else if held, ok := u.others.Load(segment); ok {
		l.Addresses = held.(heldStack).Exposed()
	}
	l.Exists = len(l.Addresses) > 0
	return l
}

// Set implements Stack.
func (u *UserStack) Set(i HostInterface) ([]string, error) {
	if i.Segment == 0 {
		return nil, u.main.SetAddresses(i.Prefixes())
	}
	if len(i.Addresses) == 0 {
		return nil, u.leave(i.Segment)
	}
	held, ok := u.others.Load(i.Segment)
	if !ok {
		segment, release, err := u.segments.Hold(i.Segment)
		if err != nil {
			return nil, err
		}
		held = heldStack{segment.(*rootless.Segment).Presence, release}
		u.others.Store(i.Segment, held)
	}
	return nil, held.(heldStack).SetAddresses(i.Prefixes())
}

func (u *UserStack) leave(segment uint16) error {
	held, ok := u.others.LoadAndDelete(segment)
	if !ok {
		return nil
	}
	defer held.(heldStack).release()
	return held.(heldStack).SetAddresses(nil)
}

// Route implements Stack. The user's own containers have a route to the host, even if that is not exposed.
func (u *UserStack) Route(to netip.Addr) HostRoute {
	switch {
	case !u.wiring.Has(to):
		has := func(s runtime.Site) bool { return s.Subnet.Contains(to) }
		return HostRoute{Certain: slices.ContainsFunc(runtime.SitesFor(u.main.Exposed(), u.sites()), has)}
	case to.Is6():
		return HostRoute{Certain: true, From: u.main.LinkLocal()}
	}
	return HostRoute{Certain: true, From: runtime.ServiceAddress()}
}

// stackFor returns the stack that reaches an address. That of segment 0 takes precedence.
func (u *UserStack) stackFor(a netip.Addr) *overlay.Host {
	has := func(p netip.Prefix) bool { return p.Contains(a) }
	for _, held := range u.others.Range {
		if s := held.(heldStack); slices.ContainsFunc(s.Exposed(), has) && !slices.ContainsFunc(u.main.Exposed(), has) {
			return s.Host
		}
	}
	return u.main.Host
}

// Dial implements Stack.
func (u *UserStack) Dial(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	return u.stackFor(to.Addr()).Dial(ctx, "tcp", to)
}

// Ping implements Stack.
func (u *UserStack) Ping(ctx context.Context, to netip.Addr) (time.Duration, error) {
	p, err := u.stackFor(to).NewPinger(to)
	if err != nil {
		return 0, api.Invalid(err.Error())
	}
	defer p.Close()
	return p.Echo(ctx, pingSize)
}

// Forward implements Stack.
func (u *UserStack) Forward(list []HostPort) error { return u.relayed.forward(list) }

func (u *UserStack) listen(port HostPort) (*overlay.Forward, error) {
	if port.ProxyProtocol {
		return u.main.PublishProxied(port.At, port.Targets, u.stackFor)
	}
	if slices.ContainsFunc(u.main.Addresses(), func(p netip.Prefix) bool { return p.Addr() == port.At.Addr() }) { // an overlay address
		return u.main.Import(port.Proto, port.At, port.Targets)
	}
	return u.main.PublishVia(port.Proto, port.At, port.Targets, u.stackFor)
}
