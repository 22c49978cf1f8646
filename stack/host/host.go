package host

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/network/arp"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv6"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/transport/icmp"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/tcpip/transport/udp"
)

// ErrClosed is returned after the Host is closed.
var ErrClosed = errors.New("the host's endpoint on the overlay is closed")

// DefaultMTU is the MTU if Config sets none. It is the same as Weave Net's.
const DefaultMTU = 1376

// Config configures a Host.
type Config struct {
	MAC    net.HardwareAddr // 6 bytes, unicast; required
	MTU    int              // in bytes; 0 selects DefaultMTU
	NoGSO  bool             // send no super-frames; for benchmarks
	Limits Limits

	Shortcuts Shortcuts // used by published ports where possible; may be nil
}

// Limits bounds a Host's resources. Zero fields select the defaults.
type Limits struct {
	Conns       int           // concurrent connections per Forward or Proxy; default 4096
	Sessions    int           // UDP clients per Forward; default 1024. A new one evicts the longest idle
	UDPIdle     time.Duration // idle timeout of a UDP session; default 1 minute
	DialTimeout time.Duration // for relayed connections; default 10 seconds
}

func (l Limits) withDefaults() Limits {
	setDefault(&l.Conns, 4096)
	setDefault(&l.Sessions, 1024)
	setDefault(&l.UDPIdle, time.Minute)
	setDefault(&l.DialTimeout, 10*time.Second)
	return l
}

func setDefault[T int | time.Duration](v *T, to T) {
	if *v <= 0 {
		*v = to
	}
}

// Host is a user-space TCP/IP stack on the overlay. See the package comment.
type Host struct {
	carrier // its mu also guards changes of addrs
	stack   *stack.Stack
	link    link
	out     *queue
	port    Port
	count   counters
	addrs   atomic.Pointer[addressSet]
	egress  atomic.Pointer[egress]
	heard   struct{ second, count atomic.Int64 } // rate limit for ARP announcements

	shortcuts Shortcuts // may be nil
	lastPort  atomic.Uint32
	pipes     *pipes
}

// New returns a Host without addresses. The caller must call Run or Close.
func New(cfg Config) (*Host, error) {
	if len(cfg.MAC) != 6 || cfg.MAC[0]&1 != 0 {
		return nil, fmt.Errorf("new host endpoint: MAC %q is not a unicast address of 6 bytes", cfg.MAC)
	}
	setDefault(&cfg.MTU, DefaultMTU)
	if cfg.MTU < 576 || cfg.MTU > 65535 {
		return nil, fmt.Errorf("new host endpoint: mtu %d is not between 576 and 65535", cfg.MTU)
	}
	out, err := newQueue()
	if err != nil {
		return nil, fmt.Errorf("new host endpoint: %w", err)
	}
	h := &Host{out: out, shortcuts: cfg.Shortcuts, pipes: newPipes()}
	h.init(cfg.Limits)
	h.port.h = h
	h.addrs.Store(&addressSet{})
	h.link = link{
		mac: linkAddress(cfg.MAC), mtu: uint32(cfg.MTU), gso: !cfg.NoGSO, out: out, dropped: &h.count.droppedQueueFull,
	}
	h.stack, err = newStack(&h.link)
	if err == nil {
		err = h.addLinkLocal()
	}
	if err != nil {
		h.Close()
		return nil, fmt.Errorf("new host endpoint: %w", err)
	}
	return h, nil
}

// newStack creates a netstack with one interface.
func newStack(l *link) (*stack.Stack, error) {
	s := stack.New(stack.Options{
		NetworkProtocols: []stack.NetworkProtocolFactory{arp.NewProtocol, ipv4.NewProtocol, ipv6.NewProtocol},
		TransportProtocols: []stack.TransportProtocolFactory{
			tcp.NewProtocol, udp.NewProtocol, icmp.NewProtocol4, icmp.NewProtocol6,
		},
		HandleLocal: l.resolve == nil, // not for the egress, to which every address is local
	})
	if err := configure(s); err != nil {
		s.Destroy()
		return nil, err
	}
	if err := s.CreateNIC(nicID, l); err != nil {
		s.Destroy()
		return nil, fmt.Errorf("create interface: %v", err)
	}
	return s, nil
}

// configure enables large windows and selective acknowledgements, which netstack's defaults lack. It avoids RACK and CUBIC. At the version
// in go.mod, RACK stalls under loss (gvisor issue 9778, reproduced by this package's loss test), and CUBIC may overflow or shrink the
// window without cause (tailscale pull 21303, gvisor pull 13958).
func configure(s *stack.Stack) error {
	const least, initial, most = 4096, 256 << 10, 4 << 20 // bytes of a socket's buffer, per direction
	sack, moderate := tcpip.TCPSACKEnabled(true), tcpip.TCPModerateReceiveBufferOption(true)
	recovery, control := tcpip.TCPRecovery(0), tcpip.CongestionControlOption("reno")
	send := tcpip.TCPSendBufferSizeRangeOption{Min: least, Default: initial, Max: most}
	receive := tcpip.TCPReceiveBufferSizeRangeOption{Min: least, Default: initial, Max: most}
	for _, opt := range []tcpip.SettableTransportProtocolOption{&sack, &moderate, &recovery, &control, &send, &receive} {
		if err := s.SetTransportProtocolOption(tcp.ProtocolNumber, opt); err != nil {
			return fmt.Errorf("set %T: %v", opt, err)
		}
	}
	if err := s.SetOption(tcpip.ReceiveBufferSizeOption{Min: least, Default: initial, Max: most}); err != nil {
		return fmt.Errorf("set receive buffer: %v", err)
	}
	if err := s.SetOption(tcpip.SendBufferSizeOption{Min: least, Default: initial, Max: most}); err != nil {
		return fmt.Errorf("set send buffer: %v", err)
	}
	return nil
}

// Port returns the Host's port for the switch.
func (h *Host) Port() *Port { return &h.port }

// MAC returns the Host's Ethernet address.
func (h *Host) MAC() net.HardwareAddr { return net.HardwareAddr(h.link.mac) }

// Run blocks until ctx ends, then closes the Host.
func (h *Host) Run(ctx context.Context) error {
	select {
	case <-ctx.Done():
	case <-h.ctx.Done():
	}
	h.Close()
	return nil
}

// Close stops everything that was created from the Host and waits for it. Call it if Run is never called. It is idempotent.
func (h *Host) Close() {
	first := h.end()
	if e := h.egress.Swap(nil); e != nil {
		e.stack.Destroy() // before the wait: a pending handshake ends only with its stack
	}
	h.wg.Wait()
	if !first {
		return
	}
	if h.stack != nil {
		h.stack.Destroy()
	}
	h.out.close()
	h.pipes.close()
}
