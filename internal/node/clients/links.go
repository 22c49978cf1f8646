package clients

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"

	"weave.example/weave/internal/node/datapath"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/peer/wire"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/stack/gateway"
	overlay "weave.example/weave/stack/host"
	"weave.example/weave/tun"
)

// Wiring says how clients reach this host's containers and the outside.
type Wiring struct {
	Data   *datapath.Dataplane
	Bridge *netlink.Host // nil without root
	Tap    tun.Config    // the bridge's port for clients
	MTU    func() int    // returns the network's MTU
	Exit   overlay.EgressConfig
}

// links opens and closes the gateway's two links.
type links struct {
	Wiring
	names *names.Loop // nil if names are not served
	log   *slog.Logger

	ends      [gateway.Links]datapath.TapQueue // nil while they are closed
	hairpin   datapath.TapQueue
	stack     *overlay.Host
	resolvers []netip.Addr // the addresses at which names are served
	undo      []func()     // closes what is open, in reverse order
}

// open opens the links unless they are open, and serves names at an address. It logs a failure, and the next call tries again.
func (l *links) open(resolver netip.Addr) {
	var err error
	if l.stack == nil {
		err = errors.Join(l.openNetwork(), l.openService())
	}
	if err == nil && !slices.Contains(l.resolvers, resolver) {
		err = l.serveNames(resolver)
	}
	if err != nil {
		l.log.Warn("cannot connect clients to the switch; they cannot reach the network through this host", "err", err)
		l.close()
	}
}

// openNetwork creates a TAP on the bridge, or else a pipe to the switch.
func (l *links) openNetwork() error {
	if l.Bridge != nil {
		tap, err := tun.Open(l.Tap)
		if err != nil {
			return err
		}
		l.undo = append(l.undo, func() { _ = tap.Close() })
		return errors.Join(l.Bridge.AddStations(tap.Name()), l.add(gateway.Network, tap.Queues()[0]))
	}
	ours, theirs, err := datapath.NewPipe()
	if err != nil {
		return err
	}
	l.hairpin, l.undo = theirs, append(l.undo, func() { _ = errors.Join(ours.Close(), theirs.Close()) })
	return errors.Join(l.add(0, theirs), l.add(gateway.Network, ours))
}

// openService creates the stack for names and the exit.
func (l *links) openService() (err error) {
	if l.stack, err = overlay.New(overlay.Config{MAC: gateway.ServiceMAC[:], MTU: gateway.MTU}); err != nil {
		return err
	}
	l.undo = append(l.undo, l.stack.Close)
	exit := l.Exit
	exit.Owner = func(_ netip.Addr, mac net.HardwareAddr) (string, bool) { return mac.String(), true } // the gateway has checked the source
	return errors.Join(l.stack.EnableEgress(exit), l.add(gateway.Service, l.stack.Port()))
}

// add makes the workers read a queue: for clients if link is set, or else for the switch.
func (l *links) add(link gateway.Link, q datapath.TapQueue) error {
	port := &datapath.LocalPort{Gateway: link, Queues: []datapath.TapQueue{q}}
	if !l.Data.AddNext(port) {
		return errors.New("the switch has no free port")
	}
	if l.undo = append(l.undo, func() { l.Data.RemoveLocal(port.Port) }); link != 0 {
		l.ends[link] = q
	}
	return nil
}

// serveNames starts a name server on the stack.
func (l *links) serveNames(at netip.Addr) error {
	if err := l.stack.AddService(at); err != nil {
		return err
	}
	if l.resolvers = append(l.resolvers, at); l.names == nil {
		return nil
	}
	serve, err := l.names.ListenForClients(l.stack, at)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	var server sync.WaitGroup
	server.Go(func() {
		if err := serve(ctx); err != nil && ctx.Err() == nil {
			l.log.Warn("the name server for clients failed; they cannot resolve names", "err", err)
		}
	})
	l.undo = append(l.undo, func() { cancel(); server.Wait() })
	return nil
}

// repair restores the TAP if another program has removed it or taken it off the bridge.
func (l *links) repair() {
	if l.Bridge == nil || l.stack == nil || l.Bridge.AddStations(l.Tap.Name) == nil {
		return
	}
	resolvers := l.resolvers
	l.close()
	for _, at := range resolvers {
		l.open(at)
	}
}

// announce tells the switches and the neighbours where a station is.
func (l *links) announce(s *gateway.Station) {
	for _, p := range s.Addrs {
		if to := l.ends[gateway.Network]; to != nil {
			_ = to.WriteV([][]byte{append(make([]byte, wire.VnetLen), runtime.Announcement(runtime.MAC(s.MAC()), p.Addr())...)}) // ARP repairs a loss
		}
	}
}

// close closes the links, if they are open.
func (l *links) close() {
	for _, undo := range slices.Backward(l.undo) {
		undo()
	}
	*l = links{Wiring: l.Wiring, names: l.names, log: l.log}
}
