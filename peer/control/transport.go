package control

import (
	"cmp"
	"context"
	"crypto/ecdh"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/flynn/noise"

	"weave.example/weave/peer/wire"
)

// ErrFamily means that the host lacks the address family. That is normal for IPv6, and the caller continues without it.
var ErrFamily = errors.New("address family not available on this host")

// A Transport listens, dials and owns all control connections. See the package comment for its concurrency rules.
type Transport struct {
	cfg     Config
	limits  Limits
	key     noise.DHKey
	half    halfOpen
	sources *sourceLimiter
	count   counters
	shared  shared
	wake    chan struct{} // capacity 1; signals Run that state.dials has entries
	group   sync.WaitGroup
	ring    atomic.Pointer[keyring]
	events  chan<- Event // set by Run
	done    <-chan struct{}

	mu    sync.Mutex // guards state
	state state
}

// shared holds the goroutines and buffers that all connections share.
type shared struct {
	pool    bufferPool
	writers writers
	poller  poller // set by Run
}

// state is the part of a Transport that mu guards.
type state struct {
	listeners []*net.TCPListener
	dials     []string
	conns     map[uint64]*Conn
	lastID    uint64
	started   bool
	stopped   bool
}

// Stats is a snapshot of counters that never decrease.
type Stats struct {
	Accepted      uint64 // incoming TCP connections
	Garbage       uint64 // of those: spoke another protocol
	Refused       uint64 // of those: from a peer, but the handshake failed
	Evicted       uint64 // of those: closed because too many handshakes were open
	Limited       uint64 // of those: closed by the rate limit of their source
	AcceptErrors  uint64 // accept(2) failed, for example for lack of file descriptors
	Malformed     uint64 // authenticated messages skipped as invalid protobuf
	Merged        uint64 // queued messages and records replaced by newer ones
	Overflows     uint64 // connections closed because their queue was full
	WriteTimeouts uint64 // connections closed because the other end did not read
}

type counters struct {
	accepted, garbage, refused, evicted, limited, acceptErrors atomic.Uint64
	malformed, merged, overflows, writeTimeouts                atomic.Uint64
}

// New returns a Transport for the configuration.
func New(cfg Config) (*Transport, error) {
	private, err := ecdh.X25519().NewPrivateKey(cfg.Private[:])
	if err != nil {
		return nil, fmt.Errorf("control: private key: %w", err)
	}
	cfg.Port = cmp.Or(cfg.Port, DefaultPort)
	cfg.MinVersion = cmp.Or(cfg.MinVersion, ProtocolMin)
	cfg.MaxVersion = cmp.Or(cfg.MaxVersion, ProtocolMax)
	if cfg.Resolver == nil {
		cfg.Resolver = net.DefaultResolver
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	limits := cfg.Limits.withDefaults()
	t := &Transport{
		cfg: cfg, limits: limits, wake: make(chan struct{}, 1),
		key:     noise.DHKey{Private: private.Bytes(), Public: private.PublicKey().Bytes()},
		half:    halfOpen{limit: limits.HalfOpen},
		sources: newSourceLimiter(limits.Burst, limits.Interval),
		state:   state{conns: make(map[uint64]*Conn)},
	}
	t.SetPSKs(cfg.PSKs, nil)
	return t, nil
}

// Listen binds an address and returns it with the actual port. It must be called before Run, which accepts the connections. An IPv6
// listener never accepts IPv4. The error wraps ErrFamily if the host lacks the address family.
func (t *Transport) Listen(addr netip.AddrPort) (netip.AddrPort, error) {
	network := "tcp4"
	if addr.Addr().Unmap().Is6() {
		network = "tcp6"
	}
	l, err := net.ListenTCP(network, net.TCPAddrFromAddrPort(addr))
	if errors.Is(err, syscall.EAFNOSUPPORT) || errors.Is(err, syscall.EADDRNOTAVAIL) && addr.Addr().IsUnspecified() {
		return netip.AddrPort{}, fmt.Errorf("listen on %s: %w: %w", addr, ErrFamily, err)
	}
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("listen on %s: %w", addr, err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.state.started {
		_ = l.Close()
		return netip.AddrPort{}, errors.New("control: Listen after Run")
	}
	t.state.listeners = append(t.state.listeners, l)
	return l.Addr().(*net.TCPAddr).AddrPort(), nil
}

// Dial requests a connection to target, host or host:port. The result is an Up event whose Conn names the target, or a DialFailed event.
func (t *Transport) Dial(target string) {
	t.mu.Lock()
	t.state.dials = append(t.state.dials, target)
	t.mu.Unlock()
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// Send queues m on a connection; an unknown id is ignored. See Conn.Send.
func (t *Transport) Send(id uint64, m *wire.Control) {
	if c := t.conn(id); c != nil {
		c.Send(m)
	}
}

// SendData queues a copy of a data session's message on a connection. If the connection is unknown or its queue is full, it drops the
// message like a datagram and returns false.
func (t *Transport) SendData(id uint64, message []byte) bool {
	c := t.conn(id)
	return c != nil && c.sendData(message)
}

// Close closes a connection; an unknown id is ignored. See Conn.Close.
func (t *Transport) Close(id uint64, reason string) {
	if c := t.conn(id); c != nil {
		c.Close(reason)
	}
}

func (t *Transport) conn(id uint64) *Conn {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.state.conns[id]
}

// Stats returns the counters. They are not read atomically as a group.
func (t *Transport) Stats() Stats {
	c := &t.count
	return Stats{
		Accepted: c.accepted.Load(), Garbage: c.garbage.Load(), Refused: c.refused.Load(),
		Evicted: c.evicted.Load(), Limited: c.limited.Load(), AcceptErrors: c.acceptErrors.Load(), Malformed: c.malformed.Load(),
		Merged: c.merged.Load(), Overflows: c.overflows.Load(), WriteTimeouts: c.writeTimeouts.Load(),
	}
}

// Run serves connections until ctx ends. It then sends a Goodbye on each and returns once all goroutines have finished. The caller must
// read events, however slowly, until ctx ends. Run may be called only once.
func (t *Transport) Run(ctx context.Context, events chan<- Event) error {
	t.mu.Lock()
	if t.state.started {
		t.mu.Unlock()
		return errors.New("control: Run called twice")
	}
	t.state.started = true
	t.events, t.done = events, ctx.Done()
	listeners := t.state.listeners
	t.mu.Unlock()
	var err error
	if t.shared.poller, err = newPoller(); err != nil {
		for _, l := range listeners {
			_ = l.Close()
		}
		return err
	}
	t.spawn(func() { t.watch(ctx) })
	for _, l := range listeners {
		t.spawn(func() { t.acceptFrom(ctx, l) })
	}
	t.serveDials(ctx)
	for _, l := range listeners {
		_ = l.Close()
	}
	for _, c := range t.stop() {
		c.Close(wire.ShuttingDown)
	}
	t.group.Wait()
	return ctx.Err()
}

// stop rejects new connections from now on and returns the existing ones.
func (t *Transport) stop() []*Conn {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.state.stopped = true
	return slices.Collect(maps.Values(t.state.conns))
}

// all returns the open connections.
func (t *Transport) all() []*Conn {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.state.conns))
}

// serveDials starts a goroutine per Dial until ctx ends.
func (t *Transport) serveDials(ctx context.Context) {
	for {
		t.mu.Lock()
		dials := t.state.dials
		t.state.dials = nil
		t.mu.Unlock()
		for _, target := range dials {
			t.spawn(func() { t.dial(ctx, target) })
		}
		select {
		case <-t.wake:
		case <-ctx.Done():
			return
		}
	}
}

// emit passes an event to the driver, unless Run is ending.
func (t *Transport) emit(e Event) {
	select {
	case t.events <- e:
	case <-t.done:
	}
}

// serve starts serving a connection whose handshake is complete.
func (t *Transport) serve(tcp *net.TCPConn, dialled string, s session) {
	c := &Conn{
		dialled: dialled, remote: remoteOf(tcp), static: s.static, version: s.version,
		tr: t, tcp: tcp, lastWrite: time.Now(),
		in:  half{cs: s.recv, rekey: t.limits.Rekey, pool: &t.shared.pool},
		out: half{cs: s.send, rekey: t.limits.Rekey, pool: &t.shared.pool},
	}
	if !t.register(c) {
		_ = tcp.Close()
		return
	}
	keepAlive(tcp, t.limits.Unacked)
	t.emit(Up{Conn: c})
	if !c.park() {
		t.spawn(c.runReader)
	}
}

// ended forgets a connection whose reader and writer have finished, and reports Down.
func (t *Transport) ended(c *Conn) {
	t.mu.Lock()
	delete(t.state.conns, c.id)
	t.mu.Unlock()
	c.mu.Lock()
	c.pending = pending{}
	err := c.cause
	c.mu.Unlock()
	t.emit(Down{Conn: c, Err: err})
}

// register assigns a connection its ID. It returns false if Run is ending.
func (t *Transport) register(c *Conn) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.state.stopped {
		return false
	}
	t.state.lastID++
	c.id = t.state.lastID
	t.state.conns[c.id] = c
	return true
}

// runHandshake runs one end of the handshake within Limits.Handshake. A dialler passes its psk and a nil ring; a listener passes the ring
// of accepted keys.
func (t *Transport) runHandshake(ctx context.Context, tcp *net.TCPConn, ours preface, psk [32]byte, ring *keyring) (session, error) {
	stop := context.AfterFunc(ctx, func() { _ = tcp.Close() })
	defer stop()
	_ = tcp.SetLinger(0) // a dead connection must not linger in the kernel
	_ = tcp.SetDeadline(time.Now().Add(t.limits.Handshake))
	ours.min, ours.max = t.cfg.MinVersion, t.cfg.MaxVersion
	h := handshake{rw: tcp, key: t.key, psks: [][32]byte{psk}, ours: ours, ring: ring}
	run := h.dial
	if ring != nil {
		run, h.admit = h.listen, func() error { return t.admit(ctx, remoteOf(tcp).Addr()) }
	}
	s, err := run()
	var timeout net.Error
	if errors.As(err, &timeout) && timeout.Timeout() {
		err = fmt.Errorf("no weave handshake within %v: %w", t.limits.Handshake, err)
	}
	if err == nil {
		err = tcp.SetDeadline(time.Time{})
	}
	return s, err
}

// closeGently lets the other end read our last bytes before the connection is reset. It closes our direction and waits up to Limits.Goodbye
// for the other end to close.
func (t *Transport) closeGently(tcp *net.TCPConn) {
	_ = tcp.SetDeadline(time.Now().Add(t.limits.Goodbye))
	if tcp.CloseWrite() == nil {
		_, _ = io.Copy(io.Discard, io.LimitReader(tcp, 64<<10))
	}
	_ = tcp.Close()
}

func remoteOf(tcp *net.TCPConn) netip.AddrPort {
	a := tcp.RemoteAddr().(*net.TCPAddr).AddrPort()
	return netip.AddrPortFrom(a.Addr().Unmap(), a.Port())
}

// spawn runs f in a goroutine that Run waits for.
//
// The runtime caches the stacks of finished goroutines, up to 64 per processor and mostly 4 KB each, but only stacks of the initial size
// (gfput in runtime/proc.go). A burst of goroutines, as when many peers join at once, would fill that cache permanently. Growing the stack
// before the goroutine ends makes the runtime free it.
func (t *Transport) spawn(f func()) {
	t.group.Go(func() {
		f()
		growStack()
	})
}

// longerStack exceeds the initial stack size of a goroutine.
const longerStack = 8 << 10

//go:noinline
func growStack() byte {
	var room [longerStack]byte
	return last(&room)
}

//go:noinline
func last(room *[longerStack]byte) byte { return room[len(room)-1] }
