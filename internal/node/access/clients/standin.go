package clients

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/peer/wire"
	"weave.example/weave/stack"
	"weave.example/weave/stack/gateway"
)

const (
	handshakeGap = 5 * time.Second // the least time that WireGuard allows between two handshakes
	responsePoll = 5 * time.Millisecond
)

var (
	errAbsent    = errors.New("the client has no session with this host; see 'weave client list'")
	errNoNetwork = errors.New("the destination is in none of the client's networks")
)

// A StandIn exchanges packets with the networks in the place of a client that is present. It is safe for concurrent use.
type StandIn struct {
	g     *Gateway
	visit hosting
	take  func(frame []byte) bool
}

// StandIn returns a StandIn for the client that has an address as its own or leads to it. Until Close, take sees the frames from the
// networks, and those for which it returns true reach no client. Workers call take, so it must neither block nor retain the frame.
func (g *Gateway) StandIn(a netip.Addr, take func(frame []byte) bool) (*StandIn, error) {
	all := g.dp.Clients.Load()
	for _, v := range *g.live.Load() {
		if all != nil && v.client.Station == all.Stations.Owner(a) {
			s := &StandIn{g, v, take}
			g.links.standIns.set(s, true)
			return s, nil
		}
	}
	return nil, errAbsent
}

// Close leaves all frames to the client again.
func (s *StandIn) Close() { s.g.links.standIns.set(s, false) }

// Send treats an IP packet as if it had come through the client's tunnel. It refuses one for the exit.
func (s *StandIn) Send(ip []byte) error {
	dp := s.g.dp
	all := dp.Clients.Load()
	if all == nil {
		return errAbsent
	}
	sink := &networkSink{dp: dp, all: all}
	relay := gateway.Relay{
		Table: all.Stations, Neighbours: all.Neighbours, Sink: sink, NetworkMTU: all.NetworkMTU, Now: time.Duration(dp.Millis.Load()) * time.Millisecond,
	}
	relay.FromClient(s.visit.client.Station, ip)
	relay.Flush()
	return sink.err
}

// MTU returns the size of the largest IP packet that the client can send to a network.
func (s *StandIn) MTU() int { return min(gateway.MTU, s.g.links.MTU()) }

// Responds reports whether the client has just made a handshake, or shows a sign of life before ctx ends. It starts a handshake for that,
// because a device's firewall may drop anything inside the tunnel.
func (s *StandIn) Responds(ctx context.Context) bool {
	if time.Since(s.visit.Handshake) < handshakeGap {
		return true
	}
	c := s.visit.client
	received := c.Received.Frames.Load()
	c.Wanted.Store(true)
	queue.Wake(s.g.dp.ClientEvents)
	return wait.Until(ctx, responsePoll, func() bool {
		for _, v := range *s.g.live.Load() {
			if v.client == c && v.Handshake.After(s.visit.Handshake) {
				return true
			}
		}
		return c.Received.Frames.Load() != received
	})
}

// networkSink is a gateway.Sink that passes frames to the networks only.
type networkSink struct {
	dp  *datapath.Dataplane
	all *datapath.Clients
	err error
}

func (k *networkSink) ToLink(l gateway.Link, packet []byte) {
	link, frame := k.all.Links[l], stack.Frame(packet[wire.VnetLen:])
	switch {
	case l == gateway.Service:
		k.err = errNoNetwork
	case link.Queue == nil:
		k.err = errors.New("the host cannot connect clients to that network; see its log")
	case link.Hairpin == nil || !k.all.Stations.Local(frame.Dst()):
		k.err = link.Queue.WriteV([][]byte{packet})
	case k.dp.Permits(stack.SegmentID(l.Segment()), frame, len(frame)):
		k.err = link.Hairpin.WriteV([][]byte{packet})
	}
}

func (k *networkSink) ToClient(*gateway.Station, []byte) {}

func (k *networkSink) Drop(why gateway.Drop) {
	if why == gateway.DropDestination { // any other drop counts as a loss
		k.err = errNoNetwork
	}
}

// standIns is the set of open StandIns. Workers read it without a lock.
type standIns struct {
	mu   sync.Mutex // serializes changes
	list atomic.Pointer[[]*StandIn]
}

func (all *standIns) load() []*StandIn {
	if list := all.list.Load(); list != nil {
		return *list
	}
	return nil
}

func (all *standIns) set(s *StandIn, open bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	list := slices.DeleteFunc(slices.Clone(all.load()), func(o *StandIn) bool { return o == s })
	if open {
		list = append(list, s)
	}
	all.list.Store(&list)
}

// divertedQueue is the queue of a link without the frames that StandIns take.
type divertedQueue struct {
	datapath.TapQueue
	to *standIns
}

func (q divertedQueue) TryRead(buf []byte) (int, error) {
	for {
		n, err := q.TapQueue.TryRead(buf)
		if err != nil || n < wire.VnetLen || !slices.ContainsFunc(q.to.load(), func(s *StandIn) bool { return s.take(buf[wire.VnetLen:n]) }) {
			return n, err
		}
	}
}
