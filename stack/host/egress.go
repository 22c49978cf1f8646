package host

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/tcpip/transport/udp"
	"gvisor.dev/gvisor/pkg/waiter"
)

// EgressConfig controls outbound access. Zero limits select the defaults.
type EgressConfig struct {
	// Owner returns the container that has an address and MAC; false refuses them. Port.WriteV calls it for each new source, so it must be
	// quick. If it is nil, every address in the Host's subnets counts as one container.
	Owner func(src netip.Addr, mac net.HardwareAddr) (owner string, ok bool)
	// Allow, if set, can veto a destination that the other checks permit. network is "tcp", "udp" or "icmp".
	Allow func(owner, network string, to netip.AddrPort) bool
	// Loopback lists addresses outside the Host's subnets that map to this machine's 127.0.0.1 or ::1. Without them loopback is
	// unreachable.
	Loopback []netip.Addr
	// DeniedPorts lists ports that are unreachable on all of this machine's addresses, such as the daemon's.
	DeniedPorts []uint16

	Conns    int // TCP connections per owner; default 1024
	Pending  int // connections per owner that are not established yet; default 64
	Sessions int // UDP sessions per owner; default 256
	Pings    int // concurrent ping destinations per owner; default 16
}

func (c EgressConfig) withDefaults() EgressConfig {
	setDefault(&c.Conns, 1024)
	setDefault(&c.Pending, 64)
	setDefault(&c.Sessions, 256)
	setDefault(&c.Pings, 16)
	return c
}

// Limits for all owners together, and idle timeouts. A DNS session expects only one reply.
const (
	egressConns    = 8192
	egressPending  = 1024
	egressSessions = 4096
	egressPings    = 256
	dnsIdle        = 10 * time.Second
	pingIdle       = 10 * time.Second
)

// egress provides outbound access for containers whose default route leads to the Host. It has a second netstack that accepts every
// address, and relays TCP, UDP and pings through kernel sockets. Link-local addresses, other containers, this machine's loopback and the
// denied ports are unreachable.
type egress struct {
	h       *Host
	cfg     EgressConfig
	stack   *stack.Stack
	link    link
	sources sources
	conns   *tally
	pending *tally
	udps    *tally
	pings   pings
	ctx     context.Context // cancels everything that the egress relays
	cancel  context.CancelFunc
}

// EnableEgress enables outbound access. It fails if that is already enabled.
func (h *Host) EnableEgress(cfg EgressConfig) error {
	fail := func(err error) error { return fmt.Errorf("enable egress: %w", err) }
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.ended.Load():
		return fail(ErrClosed)
	case h.egress.Load() != nil:
		return fail(errors.New("it is enabled already"))
	}
	for _, a := range cfg.Loopback {
		if !a.IsValid() || h.addrs.Load().onLink(a) || a.IsLoopback() || a.IsLinkLocalUnicast() || a.IsMulticast() {
			return fail(fmt.Errorf("%v cannot stand for this machine: it must be an ordinary address outside the overlay's subnets", a))
		}
	}
	cfg = cfg.withDefaults()
	e := &egress{
		h: h, cfg: cfg,
		conns:   newTally(cfg.Conns, egressConns),
		pending: newTally(cfg.Pending, egressPending),
		udps:    newTally(cfg.Sessions, egressSessions),
	}
	e.ctx, e.cancel = context.WithCancel(h.ctx)
	e.sources.of = map[netip.Addr]source{}
	e.pings = pings{e: e, tally: newTally(cfg.Pings, egressPings), of: map[pingKey]*pingSession{}}
	e.link = link{
		mac: h.link.mac, mtu: h.link.mtu, gso: h.link.gso, out: h.out, dropped: h.link.dropped, resolve: e.sources.resolve,
	}
	if err := e.open(); err != nil {
		e.cancel()
		return fail(err)
	}
	h.egress.Store(e)
	return nil
}

// DisableEgress disables outbound access and breaks its connections.
func (h *Host) DisableEgress() {
	h.mu.Lock()
	e := h.egress.Swap(nil)
	h.mu.Unlock()
	if e != nil {
		e.cancel()
		e.stack.Destroy()
	}
}

// open creates the stack that accepts every address.
func (e *egress) open() error {
	s, err := newStack(&e.link, e.h.limits)
	if err != nil {
		return err
	}
	e.stack = s
	if err := s.SetPromiscuousMode(nicID, true); err != nil {
		s.Destroy()
		return fmt.Errorf("accept all addresses: %v", err)
	}
	if err := s.SetSpoofing(nicID, true); err != nil {
		s.Destroy()
		return fmt.Errorf("answer for all addresses: %v", err)
	}
	s.SetRouteTable([]tcpip.Route{
		{Destination: header.IPv4EmptySubnet, NIC: nicID}, {Destination: header.IPv6EmptySubnet, NIC: nicID},
	})
	s.SetTransportProtocolHandler(tcp.ProtocolNumber, tcp.NewForwarder(s, 0, egressPending, e.tcp).HandlePacket)
	s.SetTransportProtocolHandler(udp.ProtocolNumber, udp.NewForwarder(s, e.udp).HandlePacket)
	return nil
}

// tcp relays one connection. It dials the destination before it accepts, so that the container sees a refusal as a refusal.
func (e *egress) tcp(r *tcp.ForwarderRequest) {
	if !e.h.start(func(context.Context) { e.carryTCP(e.ctx, r) }) {
		r.Complete(true)
	}
}

func (e *egress) carryTCP(ctx context.Context, r *tcp.ForwarderRequest) {
	id := r.ID()
	owner, to, ok := e.allowed("tcp", fromAddress(id.RemoteAddress), fromAddress(id.LocalAddress), id.LocalPort)
	if !ok || !e.pending.take(owner) {
		e.h.count.connsRefused.Add(1)
		r.Complete(true)
		return
	}
	near, far := e.establish(ctx, r, owner, to)
	e.pending.release(owner)
	if near == nil {
		return
	}
	defer e.conns.release(owner)
	e.h.count.conns.Add(1)
	splice(ctx, near, far.(stream))
}

// establish connects both ends. On success the caller must release the owner's slot in e.conns.
func (e *egress) establish(ctx context.Context, r *tcp.ForwarderRequest, owner string, to netip.AddrPort) (*Conn, net.Conn) {
	if !e.conns.take(owner) {
		e.h.count.connsRefused.Add(1)
		r.Complete(true)
		return nil, nil
	}
	dctx, cancel := context.WithTimeout(ctx, e.h.limits.DialTimeout)
	defer cancel()
	far, err := dialReal(dctx, "tcp", to)
	if err == nil {
		if near := e.handshake(ctx, r); near != nil {
			r.Complete(false)
			return near, far
		}
		abort(far)
	}
	r.Complete(true)
	e.h.count.connsFailed.Add(1)
	e.conns.release(owner)
	return nil, nil
}

// handshake completes the TCP handshake with the container. Netstack cannot cancel one, so all endpoints are aborted when ctx ends. That is
// repeated, because the endpoint may not be registered yet.
func (e *egress) handshake(ctx context.Context, r *tcp.ForwarderRequest) *Conn {
	done := make(chan struct{})
	defer close(done)
	stop := context.AfterFunc(ctx, func() {
		again := time.NewTicker(10 * time.Millisecond)
		defer again.Stop()
		for {
			for _, ep := range e.stack.RegisteredEndpoints() {
				ep.Abort()
			}
			select {
			case <-done:
				return
			case <-again.C:
			}
		}
	})
	defer stop()
	wq := new(waiter.Queue)
	ep, err := r.CreateEndpoint(wq)
	if err != nil {
		return nil
	}
	return newConn(wq, ep)
}

// udp starts a session. It runs synchronously in Port.WriteV, so that the following datagrams find the session.
func (e *egress) udp(r *udp.ForwarderRequest) bool {
	id := r.ID()
	owner, to, ok := e.allowed("udp", fromAddress(id.RemoteAddress), fromAddress(id.LocalAddress), id.LocalPort)
	if !ok || !e.udps.take(owner) {
		e.h.count.sessionsRefused.Add(1)
		return false // port unreachable
	}
	wq := new(waiter.Queue)
	ep, err := r.CreateEndpoint(wq)
	if err != nil {
		e.udps.release(owner)
		return false
	}
	near := gonet.NewUDPConn(wq, ep)
	if !e.h.start(func(context.Context) {
		defer e.udps.release(owner)
		e.carryUDP(e.ctx, near, to)
	}) {
		near.Close()
		e.udps.release(owner)
	}
	return true
}

func (e *egress) carryUDP(ctx context.Context, near net.Conn, to netip.AddrPort) {
	far, err := dialReal(ctx, "udp", to)
	if err != nil {
		e.h.count.connsFailed.Add(1)
		near.Close()
		return
	}
	e.h.count.sessions.Add(1)
	idle := e.h.limits.UDPIdle
	if to.Port() == 53 {
		idle = min(idle, dnsIdle)
	}
	exchangeDatagrams(ctx, near, far, idle)
}
