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

// EgressConfig controls outbound access.
type EgressConfig struct {
	// Owner returns the container that has an address and MAC; false refuses them. Port.WriteV calls it for each new source, so it must be
	// quick. If it is nil, every address in the Host's subnets counts as one container.
	Owner func(src netip.Addr, mac net.HardwareAddr) (owner string, ok bool)
	// Allow, if set, can veto a destination that the other checks permit. network is "tcp", "udp" or "icmp".
	Allow func(owner, network string, to netip.AddrPort) bool
	// DeniedPorts lists ports that are unreachable on all of this machine's addresses, such as the daemon's.
	DeniedPorts []uint16
	// MaxSleep is how long the source of an idle TCP connection may be absent. Keep-alives begin after that time. Zero selects 15 seconds.
	MaxSleep time.Duration

	standIns map[netip.Addr]netip.Addr // for tests: permitted destinations, and the addresses to dial in their place
}

// Limits of the egress, for each owner and for all owners together.
const (
	ownerConns, egressConns       = 1024, 8192 // TCP connections
	ownerPending, egressPending   = 64, 1024   // connections that are not established yet
	ownerSessions, egressSessions = 256, 4096  // UDP sessions
	ownerPings, egressPings       = 16, 256    // ping destinations
)

const (
	dnsIdle  = 10 * time.Second // a DNS session expects only one reply
	pingIdle = 10 * time.Second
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
	e := &egress{
		h: h, cfg: cfg,
		conns:   newTally(ownerConns, egressConns),
		pending: newTally(ownerPending, egressPending),
		udps:    newTally(ownerSessions, egressSessions),
	}
	e.sources.of = map[netip.Addr]source{}
	e.pings = pings{e: e, tally: newTally(ownerPings, egressPings), of: map[pingKey]*pingSession{}}
	e.link = link{
		mac: h.link.mac, mtu: h.link.mtu, gso: h.link.gso, out: h.out, dropped: h.link.dropped, resolve: e.sources.resolve,
	}
	if err := e.open(); err != nil {
		return fail(err)
	}
	h.egress.Store(e)
	return nil
}

// open creates the stack that accepts every address.
func (e *egress) open() error {
	s, err := newStack(&e.link)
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
	if !e.h.start(func(ctx context.Context) { e.carryTCP(ctx, r) }) {
		r.Complete(true)
	}
}

func (e *egress) carryTCP(ctx context.Context, r *tcp.ForwarderRequest) {
	id := r.ID()
	owner, to, ok := e.allowed("tcp", id.Remote.Addr(), id.Local.Addr(), id.Local.Port())
	if !ok || !e.pending.take(owner) {
		r.Complete(true)
		return
	}
	var near *Conn
	var far net.Conn
	if e.conns.take(owner) {
		defer e.conns.release(owner)
		near, far = e.establish(ctx, r, to)
	}
	r.Complete(near == nil) // true sends a reset
	e.pending.release(owner)
	if near != nil {
		splice(ctx, near, far.(stream))
	}
}

// establish connects both ends, or neither.
func (e *egress) establish(ctx context.Context, r *tcp.ForwarderRequest, to netip.AddrPort) (near *Conn, far net.Conn) {
	dctx, cancel := context.WithTimeout(ctx, e.h.limits.DialTimeout)
	defer cancel()
	far, err := DialKernel(dctx, "tcp", to)
	if err != nil {
		return nil, nil
	}
	if near = e.handshake(ctx, r); near == nil {
		abort(far)
	}
	return near, far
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
	near := newConn(wq, ep)
	if idle := tcpip.KeepaliveIdleOption(e.cfg.MaxSleep); idle > 0 {
		_ = ep.SetSockOpt(&idle) // cannot fail for TCP
	}
	return near
}

// udp starts a session. It runs synchronously in Port.WriteV, so that the following datagrams find the session.
func (e *egress) udp(r *udp.ForwarderRequest) bool {
	id := r.ID()
	owner, to, ok := e.allowed("udp", id.Remote.Addr(), id.Local.Addr(), id.Local.Port())
	if !ok || !e.udps.take(owner) {
		return false // port unreachable
	}
	wq := new(waiter.Queue)
	ep, err := r.CreateEndpoint(wq)
	if err != nil {
		e.udps.release(owner)
		return false
	}
	near := gonet.NewUDPConn(wq, ep)
	if !e.h.start(func(ctx context.Context) {
		defer e.udps.release(owner)
		e.carryUDP(ctx, near, to)
	}) {
		near.Close()
		e.udps.release(owner)
	}
	return true
}

func (e *egress) carryUDP(ctx context.Context, near net.Conn, to netip.AddrPort) {
	far, err := DialKernel(ctx, "udp", to)
	if err != nil {
		near.Close()
		return
	}
	idle := e.h.limits.UDPIdle
	if to.Port() == portDNS {
		idle = min(idle, dnsIdle)
	}
	exchangeDatagrams(ctx, near, far, idle)
}
