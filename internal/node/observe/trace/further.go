package trace

import (
	"context"
	"net"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/observe/trace/diagnosis"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
)

// findUsers asks a host which of its containers may use an address that weave has not given them, or have tried to.
var findUsers = api.Op[netip.Addr, []user]{Method: "trace.users"}

// A user is a container's interface that has to do with an address.
type user struct {
	ID      string
	Segment uint16
	Has     bool // its label allows the address, which is on the interface now
	Dropped bool // the guard has dropped its frames from the address
	Idle    bool // its label lists the address by itself
}

// findUsers serves the operation of that name.
func (t *Tracer) findUsers(ctx context.Context, a netip.Addr) (list []user, err error) {
	if err := awaitTurn(ctx, t.searches); err != nil {
		return nil, err
	}
	for _, f := range t.host.Ports.Forgers() {
		if slices.Contains(f.Forgery.Addrs, a) || f.Port.Allows(a) && len(f.Forgery.MACs) > 0 {
			list = append(list, user{ID: f.Port.OwnerID(), Segment: f.Port.Segment, Dropped: true})
		}
	}
	for _, p := range t.host.Ports.All() {
		if p.Allows(a) {
			listed := slices.Contains(p.Allowed, netip.PrefixFrom(a, a.BitLen()))
			list = append(list, user{ID: p.OwnerID(), Segment: p.Segment, Has: t.has(ctx, p, a), Idle: listed})
		}
	}
	return list, nil
}

// has reports whether an address is on a port's interface.
func (t *Tracer) has(ctx context.Context, p ports.Port, a netip.Addr) bool {
	files, err := t.host.Ports.Sockets(ctx, p, runtime.SocketKind{Domain: unix.AF_NETLINK, Type: unix.SOCK_RAW, Protocol: unix.NETLINK_ROUTE})
	if err != nil {
		return false
	}
	defer files[0].Close()
	links, _ := listLinks(files[0]) // without them, no interface is found
	l := findLink(links, p)
	list, _ := listAddresses(files[0], familyOf(a), l.index)
	return l.index != 0 && slices.Contains(ports.Addrs(list), a)
}

// users returns an end with the address a for each user that matches.
func (t *Tracer) users(ctx context.Context, s view, a netip.Addr) func(match func(user) bool) []diagnosis.End {
	replies := askAll(ctx, t, s.Hosts, findUsers, a)
	return func(match func(user) bool) (ends []diagnosis.End) {
		for i, list := range replies {
			for _, u := range list {
				if match(u) {
					ends = append(ends, u.ends(s, s.Hosts[i].Name, a)...)
				}
			}
		}
		return ends
	}
}

// ends returns the user's end with the address a, or nothing if the survey lacks it.
func (u user) ends(s view, host string, a netip.Addr) (found []diagnosis.End) {
	for _, c := range s.containers(u.ID + "@" + host) {
		for _, e := range endsOf(c, "") {
			if e.Segment != u.Segment || found != nil && !e.Address.Contains(a) {
				continue
			}
			bits := a.BitLen()
			if e.Address.Contains(a) {
				bits = e.Address.Bits()
			}
			e.Address = netip.PrefixFrom(a, bits)
			found = []diagnosis.End{e}
		}
	}
	return found
}

// gatherUsed is like gather for a destination that weave has given to nobody. It traces to the container that has the address by its label,
// or else to one whose answer to the first probe the guard has dropped.
func (t *Tracer) gatherUsed(ctx context.Context, s view, f *diagnosis.Facts) {
	first := *f
	to := func(ends []diagnosis.End) bool {
		ends = slices.DeleteFunc(ends, func(e diagnosis.End) bool { return identity(e) == identity(first.From) })
		if len(ends) == 0 {
			return false
		}
		*f = first
		f.To = ends[max(0, slices.IndexFunc(ends, func(e diagnosis.End) bool { return e.Segment == first.From.Segment }))]
		f.Link = linkOf(s, f.From.Peer, f.To.Peer)
		t.gather(ctx, f)
		return true
	}
	a := f.To.Address.Addr()
	if to(t.users(ctx, s, a)(func(u user) bool { return u.Has })) {
		return
	}
	t.gather(ctx, f)
	users := t.users(ctx, s, a)
	if to(users(func(u user) bool { return u.Dropped })) {
		return
	}
	for _, e := range users(func(u user) bool { return u.Idle && !u.Has }) {
		f.To.Idle = append(f.To.Idle, e.Name+" on "+e.Host)
	}
}

// guard adds to in what the guard drops of an end's packets.
func (t *Tracer) guard(e *end, all []ports.Port, in *diagnosis.Inside) {
	p := all[slices.IndexFunc(all, func(p ports.Port) bool { return p.Segment == in.Segment })]
	if !t.host.Ports.MayUse(p, e.Own) {
		in.Forbidden = e.Own
	}
	if len(e.link.mac) == len(p.MAC) && !t.host.Ports.MayUseMAC(p, runtime.MAC(e.link.mac)) {
		in.ForbiddenMAC = e.link.mac.String()
	}
	if !p.Allows(e.Own) || slices.Contains(ports.Addrs(in.Addresses), e.Own) {
		return
	}
	for _, f := range t.host.Ports.Forgers() { // the address may be on a device with a MAC address of its own
		if f.Port.OwnerID() == p.OwnerID() && f.Port.Segment == p.Segment && len(f.Forgery.MACs) > 0 {
			in.ForbiddenMAC = net.HardwareAddr(f.Forgery.MACs[0][:]).String()
		}
	}
}
