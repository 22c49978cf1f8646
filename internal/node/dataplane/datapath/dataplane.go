package datapath

import (
	"hash/maphash"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
	"weave.example/weave/peer/link"
	"weave.example/weave/peer/session"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/fastdp"
	"weave.example/weave/stack"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/tally"
)

// Remote is the data plane's view of a peer. Its non-atomic fields are immutable once it is published.
type Remote struct {
	Name peer.Name
	Key  session.PublicKey
	Port stack.Port

	Keys *session.Keys
	Path atomic.Pointer[Path]   // the best path
	Link atomic.Pointer[Path]   // the best path without a relay; set for neighbours
	Hop  atomic.Pointer[Remote] // the neighbour that relays to it

	Origin       atomic.Pointer[netip.AddrPort] // the current source of its messages
	LastReceived atomic.Uint64                  // Dataplane.Millis at the last message from Origin
	movedAt      atomic.Uint64                  // Dataplane.Millis at the last report of a new origin
	Sent         Traffic
	Received     Traffic
	Passed       Traffic // messages relayed to it for other peers

	Exit atomic.Uint32 // an Exit
	MTU  atomic.Uint32 // the MTU of its containers; 0 if unknown

	Calm atomic.Bool // its heartbeat replies are not urgent and go to LaterReplies

	Agreed atomic.Pointer[SegmentSet] // the segments above 0 whose frames are exchanged with it
}

// shares reports whether the frames of a segment are exchanged with the peer.
func (r *Remote) shares(segment stack.SegmentID) bool {
	return segment == 0 || r.Agreed.Load().Has(uint16(segment))
}

// A SegmentSet is an immutable set of segments above 0. A nil set is empty.
type SegmentSet struct {
	Some []uint16 // in ascending order
}

// Has reports whether a segment is in the set.
func (s *SegmentSet) Has(segment uint16) bool {
	if s == nil {
		return false
	}
	_, found := slices.BinarySearch(s.Some, segment)
	return found
}

// Equal reports whether o is not nil and has the same segments.
func (s *SegmentSet) Equal(o *SegmentSet) bool {
	return o != nil && slices.Equal(s.Some, o.Some)
}

// Exit selects how frames that reach user space leave for a peer.
type Exit uint8

const (
	ExitSession Exit = iota // sealed, over the peer's path
	ExitTunnel              // through the kernel's VXLAN; add the fastdp.Tunnel to this value
)

// exitKinds is the number of Exit values.
const exitKinds = ExitTunnel + Exit(fastdp.TunnelWireGuard) + 1

// KeyEntry holds the key and the peer for the receiver index of a data message.
type KeyEntry struct {
	Pair *session.Keypair
	From *Remote
}

// Table holds the peers and keys that the data plane looks up. It is immutable. The session loop publishes a new one on each change.
type Table struct {
	Remotes   remotes
	Names     map[peer.Name]*Remote
	Keys      map[uint32]KeyEntry
	Sparse    bool      // broadcasts are flooded from neighbour to neighbour
	Linked    []*Remote // the peers with a control connection; floods go to these
	Allowlist *Allowlist
}

func (t *Table) Remote(p stack.Port) *Remote { return t.Remotes.Of(p) }

// Datagram is a handshake message on its way to the session loop.
type Datagram struct {
	From  netip.AddrPort
	To    netip.Addr // this host's address, if it has clients
	Bytes []byte     // owned by the receiver of the message
	At    time.Time  // when it was read
}

// moved reports that a peer's authenticated messages come from a new origin.
type moved struct {
	Port stack.Port
	From netip.AddrPort
}

// staged is a frame for a peer that has no session yet.
type staged struct {
	Port stack.Port
	Staged
}

// Staged is a frame that waits for a session.
type Staged struct {
	Segment stack.SegmentID
	Packet  []byte // owned by the receiver of the message
}

// Streamed is a message that arrived over a control connection.
type Streamed struct {
	From  netip.AddrPort // a StreamOrigin
	Bytes []byte         // owned by the receiver of the message
}

// HeartbeatReply is a peer's reply to a heartbeat.
type HeartbeatReply struct {
	Port stack.Port
	Seq  uint32
	RTT  time.Duration
}

// TapQueue is a queue of a local port. *tun.Queue implements it.
type TapQueue interface {
	pollable
	TryRead(buf []byte) (int, error)
	WriteV(parts [][]byte) error
}

// SocketPair are a worker's UDP sockets: IPv4, IPv6; nil where the host lacks the
// family.
type SocketPair [2]*link.Socket

// Of returns the socket for IPv6 or IPv4, or nil if the host lacks that family.
func (p *SocketPair) Of(v6 bool) *link.Socket {
	if v6 {
		return p[1]
	}
	return p[0]
}

// Dataplane is the state that transmitters, receivers and the session loop share. Its fields are immutable, atomic or channels, so a frame
// takes no lock.
type Dataplane struct {
	Switch   *stack.Switch
	Segments *stack.Segments // the switches of segments above 0
	// Disputed has the segments that some host uses for another network. It may not know that yet, so they are not flooded.
	Disputed atomic.Pointer[SegmentSet]
	flows    maphash.Seed // seeds the hash that spreads flows over the TAP's queues
	OwnStack bool         // the process runs a TCP/IP stack for a rootless host; see internal/node/wiring/rootless
	Table    atomic.Pointer[Table]
	Clients  atomic.Pointer[Clients] // nil while this host serves none
	Clock    *session.Clock
	Started  time.Time
	Millis   atomic.Uint64 // milliseconds since Started, as of the last Advance
	resting  atomic.Bool   // see Rest
	Counters counters

	Self peer.Name
	exits
	floodSeq atomic.Uint32
	floods   *floodTable

	Sockets []SocketPair // at least one; more share the port

	Policy  atomic.Pointer[filter.Filter] // nil if there is no policy or the kernel's bridge enforces it
	Denials atomic.Pointer[tally.Table]   // where every Policy counts; nil until there is one
	traffic atomic.Pointer[tally.Table]   // see CountTraffic
	loads   loads

	localSet

	eventQueues
}

// localSet holds the local ports and the workers to wake when they change.
type localSet struct {
	Locals    atomic.Pointer[localPorts]
	localsMu  sync.Mutex // serialises writes to Locals and guards waiters
	waiters   []*waiter
	numbering sync.Mutex // held while AddNext picks and takes a number
}

// exits holds the outputs other than the UDP sockets. It is set before the workers start.
type exits struct {
	Stream func(conn uint64, msg []byte) // sends over a control connection; copies msg and never blocks
	Tunnel tunnel                        // the kernel path; nil if unused
}

// tunnel injects packets into the kernel's VXLAN. *fastdp.Path implements it.
type tunnel interface {
	Put(by fastdp.Tunnel, packet []byte) error
}

// MovedStation is a MAC address whose frames the bridge still sends to the TAP although its peer is on the kernel path.
type MovedStation struct {
	Port    stack.Port
	MAC     stack.MAC
	Segment stack.SegmentID
}

// reported is a peer's message about the kernel path.
type reported struct {
	Port  stack.Port
	Plain []byte // owned by the receiver of the message
}

// eventQueues carry events from the workers to the session loop.
type eventQueues struct {
	Handshakes       chan Datagram
	Wants            chan stack.Port // peers that need a session
	Moves            chan moved
	HeartbeatReplies chan HeartbeatReply
	LaterReplies     chan HeartbeatReply // from Calm peers; these do not wake the loop
	Stirred          chan struct{}       // see Rest
	Remeasure        chan netip.AddrPort // destinations whose path MTU shrank
	Stagings         chan staged
	Streams          chan Streamed
	Gone             chan stack.Port // local ports whose device disappeared
	Questions        chan question   // address resolution requests for service addresses

	FastReports   chan reported
	MovedStations chan MovedStation

	// These two lead to package clients.
	ClientHandshakes chan Datagram
	ClientEvents     chan struct{} // a Client's Path, Using or Wanted has changed
}

// segmentMACs is the size of the MAC table in each segment above 0. An entry takes 32 bytes, used or not.
const segmentMACs = 8192

func NewDataplane(sw *stack.Switch, clock *session.Clock) *Dataplane {
	others := sw.Config()
	others.Capacity = min(others.Capacity, segmentMACs)
	dp := &Dataplane{
		Switch: sw, Segments: stack.NewSegments(others), flows: maphash.MakeSeed(), Clock: clock, Started: time.Now(),
		exits:  exits{Stream: func(uint64, []byte) {}},
		floods: NewFloodTable(),
		eventQueues: eventQueues{
			Handshakes:       make(chan Datagram, 1024),
			Wants:            make(chan stack.Port, 64),
			Moves:            make(chan moved, 64),
			HeartbeatReplies: make(chan HeartbeatReply, 256),
			LaterReplies:     make(chan HeartbeatReply, 256),
			Stirred:          make(chan struct{}, 1),
			Remeasure:        make(chan netip.AddrPort, 64),
			Stagings:         make(chan staged, 64),
			Streams:          make(chan Streamed, 256),
			Gone:             make(chan stack.Port, 64),
			Questions:        make(chan question, 64),

			FastReports:   make(chan reported, 256),
			MovedStations: make(chan MovedStation, 64),

			ClientHandshakes: make(chan Datagram, 512),
			ClientEvents:     make(chan struct{}, 1),
		},
	}
	sw.HostOnly(runtime.ServiceRange())
	dp.Segments.HostOnly(runtime.ServiceRange())
	dp.Locals.Store(&localPorts{})
	dp.floodSeq.Store(rand.Uint32())
	dp.Table.Store(&Table{})
	return dp
}

// Advance moves the clocks that frames are stamped with.
func (dp *Dataplane) Advance(now time.Time) {
	dp.Clock.Advance(now)
	dp.Millis.Store(uint64(now.Sub(dp.Started) / time.Millisecond))
}

// Rest arms or disarms Stirred. The session loop runs rarely while no frame goes through user space, and the next such frame wakes it.
func (dp *Dataplane) Rest(on bool) {
	if dp.resting.Load() != on {
		dp.resting.Store(on)
	}
}

// stir wakes the session loop if it is resting.
func (dp *Dataplane) stir() {
	if dp.resting.Load() && dp.resting.Swap(false) {
		queue.Wake(dp.Stirred)
	}
}

// Stamp returns the switch's clock, in seconds.
func (dp *Dataplane) Stamp() stack.Stamp { return stack.Stamp(dp.Millis.Load() / 1000) }

// classify accounts a frame of size bytes to its conversation, and reports whether the conversation is bulk. It needs only the headers.
func (dp *Dataplane) classify(frame []byte, size int) (bulk bool) {
	return dp.loads.add(stack.ConversationHash(frame), size, loadCalm+uint32(dp.Millis.Load()))
}

// CloseSockets closes all sockets. The data plane must not be used afterwards.
func (dp *Dataplane) CloseSockets() {
	for _, pair := range dp.Sockets {
		for _, s := range pair {
			if s != nil {
				_ = s.Close()
			}
		}
	}
}
