package rootless

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/internal/node/wiring/keeper"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/stack"
	overlay "weave.example/weave/stack/host"
)

// Presence gives a host without a bridge addresses on the overlay. It is a TCP/IP stack in this process, attached as a port of the switch.
type Presence struct{ *overlay.Host }

// Config configures a host without root.
type Config struct {
	MAC     []byte
	MTU     int
	Names   bool                               // serve names to containers
	Egress  *overlay.EgressConfig              // outbound access for containers; nil disables it. Open sets its Owner
	OwnerID func(at runtime.Attachment) string // returns the owner ID of an attachment
	Keeper  *keeper.Keeper
	Log     *slog.Logger
}

// Open creates the wiring for containers and the host's stack. Both add ports to dp.
func Open(dp *datapath.Dataplane, cfg Config) (*Wiring, *Presence, error) {
	wired, err := newWiring(dp, cfg)
	if err != nil {
		return nil, nil, err
	}
	p, err := openPresence(cfg, wired)
	if err != nil {
		return nil, nil, err
	}
	dp.AddLocal(&datapath.LocalPort{Port: datapath.TapPort, Queues: []datapath.TapQueue{p.Port()}, Vital: true})
	if cfg.Names || cfg.Egress != nil {
		wired.service = runtime.ServiceAddress()
	}
	if cfg.Egress == nil {
		return wired, p, nil
	}
	wired.egress = []netip.Addr{runtime.ServiceAddress(), p.LinkLocal()}
	egress := *cfg.Egress
	egress.Owner = wired.owner
	if err := p.EnableEgress(egress); err != nil {
		p.Close()
		return nil, nil, err
	}
	return wired, p, nil
}

// openPresence creates the stack with the service address, which local containers reach from any subnet.
func openPresence(cfg Config, shortcuts overlay.Shortcuts) (*Presence, error) {
	h, err := overlay.New(overlay.Config{MAC: cfg.MAC, MTU: cfg.MTU, Shortcuts: shortcuts})
	if err != nil {
		return nil, fmt.Errorf("start the host's network stack: %w", err)
	}
	if err := h.AddService(runtime.ServiceAddress()); err != nil {
		h.Close()
		return nil, err
	}
	return &Presence{h}, nil
}

// ListenNames opens sockets for a name server at a service address.
func (p *Presence) ListenNames(at netip.AddrPort) (net.PacketConn, net.Listener, error) {
	return p.ListenService(at)
}

// Exposed returns the stack's addresses, except service addresses.
func (p *Presence) Exposed() []netip.Prefix {
	return slices.DeleteFunc(p.Addresses(), func(a netip.Prefix) bool { return runtime.ServiceRange().Contains(a.Addr()) })
}

// SetAddresses replaces the stack's addresses with want. Service addresses stay.
func (p *Presence) SetAddresses(want []netip.Prefix) error {
	for _, a := range runtime.Remove(p.Exposed(), want) {
		if err := p.RemoveAddress(a.Addr()); err != nil {
			return err
		}
	}
	for _, a := range want {
		if err := p.AddAddress(a); err != nil {
			return err
		}
	}
	return nil
}

// ServeProxy starts a SOCKS5 and HTTP proxy by which the host's programs reach the overlay.
func (p *Presence) ServeProxy(ctx context.Context, at string, resolve overlay.Resolver) (*overlay.Proxy, error) {
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "tcp", at)
	if err != nil {
		return nil, fmt.Errorf("serve the proxy for programs: %w", err)
	}
	return p.Proxy(l, resolve)
}

// Segment is an isolated network without root: TAP devices in containers, and a TCP/IP stack that serves names to them and holds the
// host's addresses.
type Segment struct {
	*Wiring
	Presence *Presence
	port     *datapath.LocalPort
}

// OpenSegment creates a segment. The caller runs its Presence.
func OpenSegment(dp *datapath.Dataplane, number uint16, cfg Config) (*Segment, error) {
	h, err := newWiring(dp, cfg)
	if err != nil {
		return nil, err
	}
	h.segment = number
	s := &Segment{Wiring: h}
	if s.Presence, err = openPresence(cfg, nil); err != nil {
		return nil, err
	}
	s.port = &datapath.LocalPort{Segment: stack.SegmentID(number), Queues: []datapath.TapQueue{s.Presence.Port()}}
	if !dp.AddNext(s.port) {
		s.Presence.Close()
		return nil, errors.New("no room for one more network")
	}
	if cfg.Names {
		h.service = runtime.ServiceAddress()
	}
	return s, nil
}

// Pass implements ports.Segment. It closes the device, which stays in the container for the other segment to open.
func (s *Segment) Pass(t runtime.Target, _ uint16) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.living(t.ID) == nil {
		return netlink.ErrNoTarget
	}
	s.release(t.ID, true)
	return nil
}

// Close implements ports.Segment.
func (s *Segment) Close() { s.end(true) }

// Remove implements ports.Segment.
func (s *Segment) Remove() error {
	s.end(false)
	return nil
}

func (s *Segment) end(interfacesStay bool) {
	s.dp.RemoveLocal(s.port.Port)
	s.Presence.Close()
	s.releaseAll(interfacesStay)
}
