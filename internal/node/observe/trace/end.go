package trace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster/calls"
	"weave.example/weave/internal/node/observe/trace/diagnosis"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/process"
)

// openRequest asks a host to examine one end of a connection.
type openRequest struct {
	ID         string // of the container
	Segment    uint16
	Source     bool // this end sends the probe
	Own, Other netip.Addr
	Service    diagnosis.Service
	Mark       uint16     // at the destination: the source's openReply.Mark
	Device     netip.Addr `json:",omitzero"` // of a client: the source address inside its tunnel
}

type openReply struct {
	Stopped bool
	Inside  diagnosis.Inside
	Gateway *diagnosis.Gateway `json:",omitempty"` // in place of Inside, for a client
	Token   uint64             // for finish; 0 if no probe can be sent or watched
	Mark    uint16             // the probe's source port, or its ICMP identifier
}

type finishReply struct {
	Probe *diagnosis.Probe // nil at the destination
	Seen  *diagnosis.Seen  // nil if frames were missed
}

// end holds the sockets of one end of a trace.
type end struct {
	openRequest
	files []*os.File // all sockets

	routes, sockets, tables *os.File // netlink; tables is nil without nf_tables
	frames, hostFrames      *os.File // packet sockets; hostFrames is nil unless the host's bridge is watched
	probe, echo             *os.File // at the source only

	link    link
	nextHop netip.Addr // toward the other end; invalid if the route does not use link
}

func (e *end) close() {
	for _, f := range e.files {
		f.Close()
	}
}

func (r openRequest) check() error {
	if _, err := parseService(r.Service.String()); err != nil {
		return err
	}
	if !r.Own.IsValid() || !r.Other.IsGlobalUnicast() || r.Other.Is4In6() || r.Other.Zone() != "" || r.Own.Is4() != r.Other.Is4() {
		return fmt.Errorf("cannot trace between %s and %s", r.Own, r.Other)
	}
	return nil
}

// open serves openEnd.
func (t *Tracer) open(ctx context.Context, r openRequest) (reply openReply, err error) {
	caller := calls.Caller(ctx)
	if err := r.check(); err != nil {
		return reply, err
	}
	if err := awaitTurn(ctx, t.opens); err != nil {
		return reply, err
	}
	all := t.portsOf(r.ID)
	i := slices.IndexFunc(all, func(p ports.Port) bool { return p.Segment == r.Segment })
	if i < 0 {
		return openReply{Stopped: true}, nil
	}
	t.host.Log.Info("tracing", "for", caller, "target", all[i].Target.Text, "other", r.Other, "service", r.Service, "sends", r.Source)
	e := &end{openRequest: r}
	defer func() {
		if reply.Token == 0 {
			e.close()
		}
	}()
	if err := t.createSockets(ctx, e, all[i]); errors.Is(err, netlink.ErrNoTarget) || errors.Is(err, os.ErrNotExist) {
		return openReply{Stopped: true}, nil
	} else if err != nil {
		return reply, fmt.Errorf("enter the container: %w", err)
	}
	if reply.Inside, err = e.inspect(all[i], all); err != nil {
		return reply, fmt.Errorf("inspect the container: %w", err)
	}
	in := &reply.Inside
	t.guard(e, all, in)
	in.Frozen = process.Main(all[i].Target).Frozen(process.Cgroups)
	if t.judge(ctx, e, in); !in.Up || r.Source && !in.CanSend() || !r.Source && r.Mark == 0 {
		return reply, nil
	}
	if r.Source {
		if err := e.bind(); err != nil {
			return reply, fmt.Errorf("prepare the probe: %w", err)
		}
	}
	if err := e.watch(t.host.Bridged && in.Segment == 0); err != nil {
		return reply, fmt.Errorf("watch the container's interface: %w", err)
	}
	reply.Token, reply.Mark = t.keep(caller, e), e.Mark
	return reply, nil
}

// portsOf lists an owner's ports. A starting container is known by its endpoint's ID, and may have got its own since the survey.
func (t *Tracer) portsOf(id string) []ports.Port {
	if p, isEndpoint := t.host.Ports.Endpoint(id); isEndpoint {
		id = p.OwnerID()
	}
	return t.host.Ports.Of(id)
}

// createSockets creates an end's sockets in the container of p.
func (t *Tracer) createSockets(ctx context.Context, e *end, p ports.Port) (err error) {
	var kinds []runtime.SocketKind
	var fields []**os.File
	add := func(field **os.File, domain, kind, protocol int) {
		kinds, fields = append(kinds, runtime.SocketKind{Domain: domain, Type: kind, Protocol: protocol}), append(fields, field)
	}
	add(&e.routes, unix.AF_NETLINK, unix.SOCK_RAW, unix.NETLINK_ROUTE)
	add(&e.frames, unix.AF_PACKET, unix.SOCK_RAW, 0) // receives nothing until it is bound
	if e.Source {
		add(&e.echo, familyOf(e.Other), unix.SOCK_RAW, icmpOf(e.Other))
		switch e.Service.Protocol {
		case diagnosis.TCP:
			add(&e.probe, familyOf(e.Other), unix.SOCK_STREAM, 0)
		case diagnosis.UDP:
			add(&e.probe, familyOf(e.Other), unix.SOCK_DGRAM, 0)
		}
	}
	required := len(kinds)
	add(&e.sockets, unix.AF_NETLINK, unix.SOCK_RAW, unix.NETLINK_SOCK_DIAG)
	add(&e.tables, unix.AF_NETLINK, unix.SOCK_RAW, unix.NETLINK_NETFILTER)
	if e.files, err = t.host.Ports.Sockets(ctx, p, kinds...); err != nil { // a kernel may lack the last two
		e.files, err = t.host.Ports.Sockets(ctx, p, kinds[:required]...)
	}
	for i, f := range e.files {
		*fields[i] = f
	}
	return err
}

// judge adds this host's view of the connection to in: the policy's verdict, and whether the other end is outside the network.
func (t *Tracer) judge(ctx context.Context, e *end, in *diagnosis.Inside) {
	from, to := e.Other, e.Own
	if e.Source {
		from, to = e.Own, e.Other
	}
	v, err := t.host.TestPolicy(ctx, api.Flow{From: from.String(), To: to.String(), Service: e.Service.String()})
	if err == nil {
		in.Policy = &v
	}
	site := slices.ContainsFunc(t.host.Ports.Sites(), func(s runtime.Site) bool { return s.Subnet.Contains(to) })
	onLink := slices.ContainsFunc(in.Addresses, func(p netip.Prefix) bool { return p.Contains(to) })
	in.Outside = e.Source && v.To.Name == "" && !site && !onLink && !t.leadsToPods(to, e.Service)
}

// finish implements finisher.
func (e *end) finish(ctx context.Context, t *Tracer) (reply finishReply, err error) {
	defer e.close()
	defer context.AfterFunc(ctx, e.close)() // ends all waiting
	if e.Source {
		reply.Probe = e.send()
	}
	reply.Seen = e.collect()
	if s := reply.Seen; !e.Source && s != nil && s.Request && !s.Rejection {
		s.Queued = e.staysQueued(ctx, s.Answer)
	}
	if t.mayMeasure(ctx, e.openRequest, reply) && e.connect(e.echo, 0) == nil {
		measureSize(e, e.Mark, reply.Probe)
	}
	return reply, ctx.Err()
}

// mayMeasure reports whether a probe has gone well enough to measure the MTU, and the policy allows the echo requests for that.
func (t *Tracer) mayMeasure(ctx context.Context, r openRequest, done finishReply) bool {
	p := done.Probe
	if p == nil || done.Seen != nil && !done.Seen.Request || t.leadsToPods(r.Other, r.Service) { // a ClusterIP does not forward ping
		return false
	}
	v, err := t.host.TestPolicy(ctx, api.Flow{From: r.Own.String(), To: r.Other.String(), Service: "icmp"})
	return err == nil && v.Allowed && (p.Outcome == diagnosis.Answered || r.Service.Protocol == diagnosis.UDP && p.Outcome == diagnosis.Silent)
}

// inspect reads the state of the container's interface for p. At the source it takes another of the container's ports instead, if the
// route leads there.
func (e *end) inspect(p ports.Port, all []ports.Port) (in diagnosis.Inside, err error) {
	links, err := listLinks(e.routes)
	if err != nil {
		return in, err
	}
	route, device, err := e.lookUpRoute()
	if err != nil {
		return in, err
	}
	for _, other := range all {
		if e.Source && device != 0 && findLink(links, other).index == device {
			p = other
		}
	}
	e.link = findLink(links, p)
	in = diagnosis.Inside{Segment: p.Segment, Route: route}
	if i := slices.IndexFunc(links, func(l link) bool { return l.index == device }); i >= 0 {
		in.Route.Device = links[i].name
	}
	if e.link.index == 0 {
		return in, nil
	}
	in.Device, in.MAC, in.MTU, in.Up, in.Carrier = e.link.name, e.link.mac.String(), e.link.mtu, e.link.up, e.link.carrier
	if in.Addresses, err = listAddresses(e.routes, familyOf(e.Other), e.link.index); err != nil {
		return in, err
	}
	if in.Routed() {
		if e.nextHop = cmp.Or(route.Gateway, e.Other); e.Source && route.Source.IsValid() {
			e.Own = route.Source
		}
	}
	in.Firewalls = listFirewalls(e.tables, familyOf(e.Other))
	if !e.Source && e.Service.Protocol != diagnosis.ICMP {
		in.Listeners, err = listListeners(e.sockets, e.Service, e.link.index)
		in.ListenersKnown = err == nil
		outlets, _ := listOutlets(e.routes, unix.AF_INET, all)
		outlets6, _ := listOutlets(e.routes, unix.AF_INET6, all)
		in.Outlets = ports.Addrs(append(outlets, outlets6...))
		in.Docker = ofDocker(p)
	}
	return in, nil
}

// findLink returns a port's interface, or the zero link. It goes by the MAC address if the container has renamed the interface.
func findLink(links []link, p ports.Port) link {
	name, mac := cmp.Or(p.Target.Link, runtime.InnerOf(p.Segment)), net.HardwareAddr(p.MAC[:])
	for _, matches := range []func(link) bool{
		func(l link) bool { return l.name == name && slices.Equal(l.mac, mac) },
		func(l link) bool { return p.MAC != runtime.MAC{} && slices.Equal(l.mac, mac) },
		func(l link) bool { return l.name == name && len(l.mac) == len(mac) },
	} {
		if i := slices.IndexFunc(links, matches); i >= 0 {
			return links[i]
		}
	}
	return link{}
}

func familyOf(a netip.Addr) int {
	if a.Is4() {
		return unix.AF_INET
	}
	return unix.AF_INET6
}

func icmpOf(a netip.Addr) int {
	if a.Is4() {
		return unix.IPPROTO_ICMP
	}
	return unix.IPPROTO_ICMPV6
}

// control calls do with a socket's descriptor. Unlike File.Fd, it leaves the socket non-blocking and keeps it from being closed meanwhile.
func control(f *os.File, do func(fd int) error) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Control(func(fd uintptr) { failed = do(int(fd)) })
	return cmp.Or(err, failed)
}
