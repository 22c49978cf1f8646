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

// DefaultPort is the default control port.
const DefaultPort = 6783

// Config configures a Transport.
type Config struct {
	Private [32]byte   // X25519 private key, the peer's identity
	PSKs    [][32]byte // derived from the passwords, see Transport.SetPSKs; empty means no password
	// Grant returns the credentials for a host that presents an invitation, or nil to refuse it. psk is the invitation's key and static the
	// host's. It may block briefly. A nil Grant refuses all hosts.
	Grant func(psk, static [32]byte) []byte
	// Take receives the answer of a host that was granted the credentials, if it gives one. It may block briefly, and may be nil.
	Take     func(answer []byte)
	Port     uint16     // for targets without a port; 0: DefaultPort
	Source   netip.Addr // local address of outgoing connections; zero: the kernel's choice
	Resolver Resolver   // nil: net.DefaultResolver
	Log      *slog.Logger
	// Data receives the messages of data sessions. It runs on the connection's reading goroutine and must not block. If it is nil, the
	// messages are dropped.
	Data func(Data)
	// Answered, if set, is called when a Dial has a TCP connection, before the handshake. It must not block.
	Answered func(target string)

	MinVersion, MaxVersion uint8 // protocol versions offered; 0: ProtocolMin, ProtocolMax
	Limits                 Limits
}

// Resolver looks up host names. *net.Resolver implements it.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// Limits holds the timeouts and size limits of a Transport. A zero field selects the default given beside it.
type Limits struct {
	Dial      time.Duration // 10 s: for a name lookup, and for connecting to each address
	Handshake time.Duration // 10 s: from connect to the end of the handshake
	Heartbeat time.Duration // 30 s: a heartbeat is sent after this long without a message
	Idle      time.Duration // 60 s: for the next frame to arrive
	Unacked   time.Duration // 10 s: for the other end's kernel to acknowledge anything
	Write     time.Duration // 10 s: for the kernel to accept a write
	Goodbye   time.Duration // 1 s: from Close to the end of the connection
	Queue     int           // 8 MiB: queued bytes per connection
	Data      int           // 256 KiB: queued bytes of data sessions; the excess is dropped
	HalfOpen  int           // 64: concurrent incoming handshakes
	Burst     int           // 20: burst of incoming handshakes per source
	Interval  time.Duration // 50 ms: between handshakes of one source after the burst
	Rekey     uint64        // 65536: messages between rekeys; must be equal on all peers
}

func (l Limits) withDefaults() Limits {
	l.Dial = cmp.Or(l.Dial, 10*time.Second)
	l.Handshake = cmp.Or(l.Handshake, 10*time.Second)
	l.Heartbeat = cmp.Or(l.Heartbeat, 30*time.Second)
	l.Idle = cmp.Or(l.Idle, 60*time.Second)
	l.Unacked = cmp.Or(l.Unacked, 10*time.Second)
	l.Write = cmp.Or(l.Write, 10*time.Second)
	l.Goodbye = cmp.Or(l.Goodbye, time.Second)
	l.Queue = cmp.Or(l.Queue, 8<<20)
	l.Data = cmp.Or(l.Data, 256<<10)
	l.HalfOpen = cmp.Or(l.HalfOpen, 64)
	l.Burst = cmp.Or(l.Burst, 20)
	l.Interval = cmp.Or(l.Interval, 50*time.Millisecond)
	l.Rekey = cmp.Or(l.Rekey, rekeyEvery)
	return l
}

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
	pool    bufferPool
	writers writers
	group   sync.WaitGroup
	ring    atomic.Pointer[keyring]
	moved   sync.Map // see Redirect

	// Run sets the following fields before it starts a goroutine.
	ctx    context.Context
	events chan<- Event

	mu        sync.Mutex // guards the following fields
	listeners []*net.TCPListener
	dials     []string // requested before Run
	conns     map[uint64]*Conn
	lastID    uint64
	started   bool
	stopped   bool
}

// Stats is a snapshot of counters that never decrease.
type Stats struct {
	Garbage       uint64 // incoming connections that spoke another protocol
	Refused       uint64 // incoming connections from a peer whose handshake failed
	Evicted       uint64 // incoming connections closed because too many handshakes were open
	Limited       uint64 // incoming connections closed by the rate limit of their source
	Malformed     uint64 // authenticated messages skipped as invalid protobuf
	Overflows     uint64 // connections closed because their queue was full
	WriteTimeouts uint64 // connections closed because the other end did not read
}

type counters struct {
	garbage, refused, evicted, limited, malformed, overflows, writeTimeouts atomic.Uint64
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
		cfg: cfg, limits: limits,
		key:     noise.DHKey{Private: private.Bytes(), Public: private.PublicKey().Bytes()},
		half:    halfOpen{limit: limits.HalfOpen},
		sources: newSourceLimiter(limits.Burst, limits.Interval),
		conns:   make(map[uint64]*Conn),
	}
	t.ring.Store(&keyring{})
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
	if t.started {
		_ = l.Close()
		return netip.AddrPort{}, errors.New("control: Listen after Run")
	}
	t.listeners = append(t.listeners, l)
	return l.Addr().(*net.TCPAddr).AddrPort(), nil
}

// Dial requests a connection to target, host or host:port. The result is an Up event whose Conn names the target, or a DialFailed event.
func (t *Transport) Dial(target string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case !t.started:
		t.dials = append(t.dials, target)
	case !t.stopped:
		t.spawn(func() { t.dial(t.ctx, target) })
	}
}

// Redirect makes later dials of target connect to another address. Their events still name target.
func (t *Transport) Redirect(target, to string) { t.moved.Store(target, to) }

// AddressOf returns the address to which dials of target connect.
func (t *Transport) AddressOf(target string) string {
	if to, moved := t.moved.Load(target); moved {
		return to.(string)
	}
	return target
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
	return t.conns[id]
}

// Stats returns the counters. They are not read atomically as a group.
func (t *Transport) Stats() Stats {
	c := &t.count
	return Stats{
		Garbage: c.garbage.Load(), Refused: c.refused.Load(), Evicted: c.evicted.Load(), Limited: c.limited.Load(),
		Malformed: c.malformed.Load(), Overflows: c.overflows.Load(), WriteTimeouts: c.writeTimeouts.Load(),
	}
}

// Run serves connections until ctx ends. It then sends a Goodbye on each and returns once all goroutines have finished. The caller must
// read events, however slowly, until ctx ends. Run may be called only once.
func (t *Transport) Run(ctx context.Context, events chan<- Event) error {
	if err := t.start(ctx, events); err != nil {
		return err
	}
	<-ctx.Done()
	t.mu.Lock()
	t.stop()
	t.mu.Unlock()
	for _, c := range t.all() {
		c.Close(wire.ShuttingDown)
	}
	t.group.Wait()
	return ctx.Err()
}

// start starts the goroutines that accept and watch connections, and makes the dials that were requested so far.
func (t *Transport) start(ctx context.Context, events chan<- Event) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.started {
		return errors.New("control: Run called twice")
	}
	t.started, t.ctx, t.events = true, ctx, events
	t.spawn(func() { t.watch(ctx) })
	for _, l := range t.listeners {
		t.spawn(func() { t.acceptFrom(ctx, l) })
	}
	for _, target := range t.dials {
		t.spawn(func() { t.dial(ctx, target) })
	}
	return nil
}

// stop closes the listeners and rejects new dials and connections from now on. The caller holds mu.
func (t *Transport) stop() {
	t.stopped = true
	for _, l := range t.listeners {
		_ = l.Close()
	}
}

// all returns the open connections.
func (t *Transport) all() []*Conn {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.conns))
}

// emit passes an event to the driver, unless Run is ending.
func (t *Transport) emit(e Event) {
	select {
	case t.events <- e:
	case <-t.ctx.Done():
	}
}

// serve starts serving a connection whose handshake is complete.
func (t *Transport) serve(tcp *net.TCPConn, dialled string, s session) {
	c := &Conn{
		Dialled: dialled, Remote: remoteOf(tcp), Static: s.static, Version: s.version,
		tr: t, tcp: tcp, lastWrite: time.Now(),
		in:  half{cs: s.recv, rekey: t.limits.Rekey, pool: &t.pool},
		out: half{cs: s.send, rekey: t.limits.Rekey, pool: &t.pool},
	}
	if !t.register(c) {
		_ = tcp.Close()
		return
	}
	keepAlive(tcp, t.limits.Unacked)
	t.emit(Up{Conn: c})
	t.spawn(c.runReader)
}

// ended forgets a connection whose reader and writer have finished, and reports Down.
func (t *Transport) ended(c *Conn) {
	t.mu.Lock()
	delete(t.conns, c.id)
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
	if t.stopped {
		return false
	}
	t.lastID++
	c.id = t.lastID
	t.conns[c.id] = c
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
	if timedOut(err) {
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

func timedOut(err error) bool {
	e, ok := errors.AsType[net.Error](err)
	return ok && e.Timeout()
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
