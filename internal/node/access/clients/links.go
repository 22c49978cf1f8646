package clients

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/peer/wire"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/stack"
	"weave.example/weave/stack/gateway"
	overlay "weave.example/weave/stack/host"
	"weave.example/weave/tun"
)

// Wiring says how clients reach this host's containers and the outside.
type Wiring struct {
	Data   *datapath.Dataplane
	Bridge *netlink.Host // nil without root
	Tap    tun.Config    // a bridge's port for clients
	MTU    func() int    // returns the network's MTU
	Exit   overlay.EgressConfig

	// Segment opens the bridge of a separate network, and keeps it until release is called. It is used only with root.
	Segment func(number uint16) (_ Bridge, release func(), err error)
	// Contested returns why a separate network's link must wait, or nil. Occupied is called after each change of Gateway.Occupants.
	Contested func(segment uint16) error
	Occupied  func()
	// Take allocates a seat's addresses in a network, in IPv6 too if v6 is set. The caller must call done once Catalogue.Taken lists them,
	// or never will. Take is nil if this host allocates no addresses.
	Take func(ctx context.Context, in *networks.Network, v6 bool) (addrs []netip.Prefix, done func(), err error)
	// Enforce returns once the policy applies to the seats that the catalogue has now.
	Enforce func(context.Context)
}

// Bridge is the bridge of a network.
type Bridge interface {
	Namespace() string
	AddStations(tap string) error
}

// links opens and closes the gateway's links.
type links struct {
	Wiring
	names      *names.Server // nil if names are not served
	neighbours *gateway.Neighbours
	log        *slog.Logger
	standIns   standIns

	open      map[gateway.Link]*link
	failed    map[gateway.Link]time.Time // when a link that is wanted could not be opened
	stack     *overlay.Host              // behind the Service link
	resolvers []netip.Addr               // the addresses at which names are served
}

// link is an open link.
type link struct {
	datapath.ClientLink
	bridge Bridge      // nil without root, and for the Service link
	undo   []func()    // closes it, in reverse order
	broken atomic.Bool // its name server has failed
}

// maxSleep is how long an idle connection through the exit waits for a client that does not answer. A NAT should keep one for two hours
// (RFC 5382), and a laptop may be closed for a night.
const maxSleep = 12 * time.Hour

// reopenAfter is the delay before a link is opened again after a failure.
const reopenAfter = time.Second

// keep opens the wanted links and closes the others. It reports a failure, and a later call tries again.
func (l *links) keep(wanted map[gateway.Link]bool, now time.Time) {
	for id := range l.failed {
		if !wanted[id] {
			delete(l.failed, id)
			l.note(id, nil)
		}
	}
	for id := range l.open {
		if !wanted[id] {
			l.close(id)
		}
	}
	for id := range wanted {
		if l.open[id] != nil || now.Sub(l.failed[id]) < reopenAfter {
			continue
		}
		k, open := &link{}, l.openNetwork
		if l.open[id] = k; id == gateway.Service {
			open = l.openService
		}
		delete(l.failed, id)
		err := open(id, k)
		l.note(id, err)
		if err != nil {
			l.failed[id] = now
			l.close(id)
		}
	}
}

// note records why a link cannot be opened, or nil.
func (l *links) note(id gateway.Link, err error) {
	if id == gateway.Service {
		failure.Note(l.log, err, "cannot connect clients to the name server and the exit of this host")
	} else {
		failure.Note(l.log, err, "cannot connect clients to the switch; they cannot reach a network through this host", "segment", id.Segment())
	}
}

// openNetwork creates a TAP on a network's bridge, or else a pipe to the switch.
func (l *links) openNetwork(id gateway.Link, k *link) error {
	if err := l.Contested(id.Segment()); err != nil {
		return err
	}
	if l.Bridge == nil {
		ours, theirs, err := datapath.NewPipe()
		if err != nil {
			return err
		}
		k.Queue, k.Hairpin, k.undo = ours, theirs, append(k.undo, func() { _ = errors.Join(ours.Close(), theirs.Close()) })
		return errors.Join(l.add(k, &datapath.LocalPort{Segment: stack.SegmentID(id.Segment())}, theirs), l.add(k, &datapath.LocalPort{Gateway: id}, divertedQueue{ours, &l.standIns}))
	}
	cfg := l.Tap
	if k.bridge = l.Bridge; id != gateway.Network {
		bridge, release, err := l.Segment(id.Segment())
		if err != nil {
			return err
		}
		k.bridge, k.undo, cfg.Namespace = bridge, append(k.undo, release), bridge.Namespace()
	}
	tap, err := tun.Open(cfg)
	if err != nil {
		return err
	}
	k.Queue, k.undo = tap.Queues()[0], append(k.undo, func() { _ = tap.Close() })
	return errors.Join(k.bridge.AddStations(tap.Name()), l.add(k, &datapath.LocalPort{Gateway: id}, divertedQueue{k.Queue, &l.standIns}))
}

// openService creates the stack for names and the exit.
func (l *links) openService(id gateway.Link, k *link) (err error) {
	if l.stack, err = overlay.New(overlay.Config{MAC: gateway.ServiceMAC[:], MTU: gateway.MTU}); err != nil {
		return err
	}
	k.Queue, k.undo = l.stack.Port(), append(k.undo, func() {
		l.stack.Close()
		l.stack, l.resolvers = nil, nil
	})
	exit := l.Exit
	exit.MaxSleep = maxSleep
	exit.Owner = func(_ netip.Addr, mac net.HardwareAddr) (string, bool) { return mac.String(), true } // the gateway has checked the source
	return errors.Join(l.stack.EnableEgress(exit), l.add(k, &datapath.LocalPort{Gateway: id}, k.Queue))
}

// add makes the workers read a queue as a port, until k is closed.
func (l *links) add(k *link, port *datapath.LocalPort, q datapath.TapQueue) error {
	if port.Queues = []datapath.TapQueue{q}; !l.Data.AddNext(port) {
		return errors.New("the switch has no free port")
	}
	k.undo = append(k.undo, func() { l.Data.RemoveLocal(port.Port) })
	return nil
}

// resolveAt serves names at these addresses, unless the Service link is closed. After a failure it closes that link.
func (l *links) resolveAt(wanted map[netip.Addr]bool, now time.Time) {
	if l.stack == nil && len(wanted) > 0 {
		return
	}
	var err error
	for at := range wanted {
		if err == nil && !slices.Contains(l.resolvers, at) {
			err = l.serveNames(at)
		}
	}
	failure.Note(l.log, err, "cannot start the name server for clients; they cannot resolve names")
	if err != nil {
		l.close(gateway.Service)
		l.failed[gateway.Service] = now
	}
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
	k := l.open[gateway.Service]
	var server sync.WaitGroup
	server.Go(func() {
		if err := serve(ctx); err != nil && ctx.Err() == nil {
			l.log.Warn("the name server for clients failed; it starts again", "err", err)
			k.broken.Store(true)
		}
	})
	k.undo = append(k.undo, func() { cancel(); server.Wait() })
	return nil
}

// check closes the links that are broken or whose TAP another program has removed, so that keep opens them again. It puts other TAPs back
// on their bridges.
func (l *links) check() {
	for id, k := range l.open {
		if k.broken.Load() || k.bridge != nil && k.bridge.AddStations(l.Tap.Name) != nil {
			l.close(id)
		}
	}
}

// announce tells the switches and the neighbours where a station is.
func (l *links) announce(s *gateway.Seat) {
	k := l.open[s.Link]
	if k == nil {
		return
	}
	for _, p := range s.Addrs {
		_ = k.Queue.WriteV([][]byte{append(make([]byte, wire.VnetLen), runtime.Announcement(runtime.MAC(s.MAC()), p.Addr())...)}) // ARP repairs a loss
	}
}

// ends returns the open links for the data plane.
func (l *links) ends() map[gateway.Link]datapath.ClientLink {
	all := make(map[gateway.Link]datapath.ClientLink, len(l.open))
	for id, k := range l.open {
		all[id] = k.ClientLink
	}
	return all
}

// close closes an open link.
func (l *links) close(id gateway.Link) {
	for _, undo := range slices.Backward(l.open[id].undo) {
		undo()
	}
	delete(l.open, id)
	l.neighbours.Forget(id)
}
