package datapath

import (
	"errors"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
	"weave.example/weave/peer/session"
	"weave.example/weave/peer/wire"
	"weave.example/weave/stack"
	"weave.example/weave/stack/gateway"
)

// Client is the data plane's view of a stock WireGuard client. Its non-atomic fields are immutable once it is published.
type Client struct {
	Station *gateway.Station
	Keys    *session.Keys
	Path    atomic.Pointer[Path] // back to the source of its latest message

	Using    atomic.Pointer[session.Keypair] // its current keypair, once it has sent data
	Wanted   atomic.Bool                     // it needs a handshake
	wantedAt atomic.Uint64                   // the second of Dataplane.Millis in which Wanted was last set, plus one

	Received, Sent Traffic // data messages, with WireGuard's overhead
}

// ClientKey holds the key and the client for the receiver index of a data message.
type ClientKey struct {
	Pair *session.Keypair
	From *Client
}

// Clients holds what the data plane looks up for clients. It is immutable. Package clients publishes a new one on each change.
type Clients struct {
	Stations *gateway.Table
	Of       map[*gateway.Station]*Client // the clients that may connect to this host
	Keys     map[uint32]ClientKey
	// Strays lists the clients without a session here, by their last known endpoint. A message from there that no key opens means that the
	// client has lost its host, or that this daemon has restarted.
	Strays map[netip.AddrPort]*Client
	// Addressees report whether a handshake message is for one of the keys that this host has for clients.
	Addressees []func(msg []byte) bool

	Neighbours *gateway.Neighbours
	NetworkMTU int
	Links      map[gateway.Link]ClientLink // empty until the first handshake
}

// ClientLink is where the gateway writes the frames for a link.
type ClientLink struct {
	Queue TapQueue
	// Hairpin takes the frames between two clients of this host if there is no bridge, because the switch returns none to its own port.
	Hairpin TapQueue
}

// OfferToClients passes a copy of a handshake message to package clients if it is meant for that, and reports whether it is. The queue is
// separate, so a flood with the clients' key does not delay the handshakes of peers.
func (dp *Dataplane) OfferToClients(d Datagram) bool {
	all := dp.Clients.Load()
	if all == nil || IsSynthetic(d.From) || !slices.ContainsFunc(all.Addressees, func(is func([]byte) bool) bool { return is(d.Bytes) }) {
		return false
	}
	if d.Bytes = slices.Clone(d.Bytes); !queue.Offer(dp.ClientHandshakes, d) {
		dp.Counters.Add(dropHandshakeQueue, 1)
	}
	return true
}

// Arrived makes a client present after a fresh authenticated message, and tells package clients.
func (dp *Dataplane) Arrived(client *Client, back *Path) {
	client.Path.Store(back)
	client.Using.Store(client.Keys.Current())
	client.Station.Present.Store(true)
	queue.Wake(dp.ClientEvents)
}

// ReportDestinations makes the sockets report which of this host's addresses a datagram was sent to.
func (dp *Dataplane) ReportDestinations() (err error) {
	for _, pair := range dp.Sockets {
		for _, s := range pair {
			if s != nil {
				err = errors.Join(err, s.ReportDestinations())
			}
		}
	}
	return err
}

// NewClientPath returns the path to a client that has contacted the address local of this host. Replies leave from that address, or NATs
// and the phones' apps would not accept them. They may be fragmented like those of any WireGuard server, because a client has no probes for
// the path's MTU, and IPv6 allows no smaller packets inside.
func NewClientPath(to netip.AddrPort, local netip.Addr) *Path {
	return &Path{Candidate: peer.Candidate{Kind: peer.CandidateDirect, Addr: to}, V6: to.Addr().Is6(), source: local, fragments: true}
}

// clientRelay carries clients' packets for one goroutine. It implements gateway.Sink.
type clientRelay struct {
	dp    *Dataplane
	out   *Output
	relay gateway.Relay
	all   *Clients
	one   [1][]byte
}

// refresh loads the current clients, and reports whether there are any.
func (c *clientRelay) refresh() bool {
	all := c.dp.Clients.Load()
	if all == nil {
		return false
	}
	c.all, c.relay.Sink = all, c
	c.relay.Table, c.relay.Neighbours, c.relay.NetworkMTU = all.Stations, all.Neighbours, all.NetworkMTU
	c.relay.Now = time.Duration(c.dp.Millis.Load()) * time.Millisecond
	return true
}

// open handles a data message that no peer's key matches. It reports false if no client's key does either.
func (c *clientRelay) open(from netip.AddrPort, local netip.Addr, index uint32, msg []byte) bool {
	if !c.refresh() {
		return false
	}
	k, ok := c.all.Keys[index]
	if !ok {
		if stray := c.all.Strays[from]; stray != nil && !stray.Station.Present.Load() {
			c.want(stray, from, local)
		}
		return false
	}
	plain, err := k.Pair.Open(msg)
	if err != nil {
		c.dp.Counters.Add(DropOpen, 1)
		return true
	}
	if p := k.From.Path.Load(); p == nil || p.Candidate.Addr != from || p.source != local || k.From.Using.Load() != k.From.Keys.Current() {
		c.dp.Arrived(k.From, NewClientPath(from, local))
	}
	if k.From.Received.add(len(msg)); len(plain) > 0 {
		c.relay.FromClient(k.From.Station, plain)
	}
	return true
}

// want asks for a handshake with a client, at most once a second. If from is valid, it becomes the client's path.
func (c *clientRelay) want(client *Client, from netip.AddrPort, local netip.Addr) {
	second := 1 + c.dp.Millis.Load()/1000
	if client.wantedAt.Swap(second) == second {
		return
	}
	if from.IsValid() {
		client.Path.Store(NewClientPath(from, local))
	}
	client.Wanted.Store(true)
	queue.Wake(c.dp.ClientEvents)
}

// ToLink implements gateway.Sink.
func (c *clientRelay) ToLink(l gateway.Link, packet []byte) {
	link := c.all.Links[l]
	to, frame := link.Queue, stack.Frame(packet[wire.VnetLen:])
	if link.Hairpin != nil && c.all.Stations.Local(frame.Dst()) {
		if to = link.Hairpin; !c.dp.Permits(stack.SegmentID(l.Segment()), frame, len(frame)) {
			return
		}
	}
	if c.one[0] = packet; to == nil || to.WriteV(c.one[:]) != nil {
		c.dp.Counters.Add(dropTap, 1)
	}
}

// ToClient implements gateway.Sink.
func (c *clientRelay) ToClient(s *gateway.Station, ip []byte) {
	to := c.all.Of[s]
	if to != nil && c.out.ToClient(to, ip) {
		return
	}
	if c.dp.Counters.Add(dropNoSession, 1); to != nil {
		c.want(to, netip.AddrPort{}, netip.Addr{})
	}
}

// clientDrops maps the gateway's reasons to the counters.
var clientDrops = [gateway.Drops]Drop{
	gateway.DropMalformed: dropBadFrame, gateway.DropSpoofed: DropSpoofed, gateway.DropDestination: dropClientDestination,
	gateway.DropNeighbour: dropClientNeighbour, gateway.DropTooBig: dropTooBig,
}

// Drop implements gateway.Sink.
func (c *clientRelay) Drop(why gateway.Drop) { c.dp.Counters.Add(clientDrops[why], 1) }

// ToClient sends an IP packet to a client, or a keepalive if ip is empty. It reports false if the client has no session.
func (o *Output) ToClient(to *Client, ip []byte) bool {
	c := sendContext{pair: to.Keys.Sending(), hop: to.Path.Load()}
	if c.pair == nil || !o.passable(c.hop) {
		return false
	}
	to.Sent.add(wire.DataOverhead + len(ip))
	o.put(&c, ip)
	return true
}
