package peer

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/peer/wire"
)

// Channel identifies the subsystem that a SendMessage is for. Peers also forward messages of channels that they do not know.
type Channel uint32

// Channels in use.
const (
	ChannelIPAM     Channel = 1
	ChannelDNS      Channel = 2
	ChannelPolicy   Channel = 3
	ChannelSecret   Channel = 4 // a password for a network that had none, see MarshalSecrets
	ChannelNetworks Channel = 5
	ChannelClients  Channel = 6
	ChannelCalls    Channel = 7
	ChannelSingles  Channel = 8
	ChannelRetired  Channel = 9 // the passwords that rotations have retired, see UnmarshalRetired
)

// Limits of messages.
const (
	// MaxMessage is the maximum size of SendMessage.Data in bytes. Control connections carry larger messages than that.
	MaxMessage = 256 << 10
	// maxHops limits how many connections a message may cross. It is far above the diameter of any realistic network.
	maxHops = 32
	// messageWindow is how many messages of one sender may arrive out of order.
	messageWindow = 64
	// A message costs costSubsystem work units, plus one for every perBytes bytes.
	costSubsystem = 5
	perBytes      = 1024

	messagePrefix = "weave tell v1\x00" // prepended to the signed bytes, like recordPrefix
)

// MessageCost returns the work that a message of size bytes causes at each host on its way. See WorkRate.
func MessageCost(size int) int { return costSubsystem + size/perBytes }

// SendMessage sends a subsystem's message to one peer or to all reachable peers, hop by hop over the control connections. Delivery is at
// most once. A message is lost if a connection breaks at the wrong moment, so subsystems must reconcile their state periodically. Recent
// broadcasts are resent after such a break; see resendFor. The caller must not reuse Data, which is at most MaxMessage bytes long.
type SendMessage struct {
	Channel Channel
	To      Name // zero: all peers
	Data    []byte
}

func (SendMessage) input() {}

// ReceivedMessage is a message for a subsystem of this peer.
type ReceivedMessage struct {
	Channel Channel
	From    Name
	Data    []byte // shared; must not be modified
}

// messages is the state for sending, forwarding and deduplicating subsystem messages.
type messages struct {
	seq  uint64
	seen map[Name]*window
	hops map[Name]Name // next hop to each peer; nil if not computed since the topology changed
	recent
}

// window records which of the latest sequence numbers of a sender's incarnation were seen.
type window struct {
	incarnation, last, bits uint64
}

// has reports whether a sequence number was seen or is older than the window.
func (w *window) has(incarnation, seq uint64) bool {
	if incarnation != w.incarnation || seq > w.last {
		return false
	}
	return w.last-seq >= messageWindow || w.bits>>(w.last-seq)&1 == 1
}

// note marks a new sequence number as seen.
func (w *window) note(incarnation, seq uint64) {
	if incarnation != w.incarnation {
		*w = window{incarnation: incarnation}
	}
	if seq > w.last {
		w.bits <<= min(seq-w.last, messageWindow)
		w.last = seq
	}
	w.bits |= 1 << (w.last - seq)
}

// sendMessage signs and sends a message of a local subsystem.
func (m *Mesh) sendMessage(in SendMessage) {
	if len(in.Data) > MaxMessage {
		m.event(LevelWarn, fmt.Sprintf("a message of %d bytes for other peers is too long", len(in.Data)))
		return
	}
	m.messages.seq++
	l := &wire.Content{
		Channel: uint32(in.Channel), From: m.cfg.Name[:], Uid: m.cfg.Incarnation, Seq: m.messages.seq, Data: in.Data,
	}
	if !in.To.IsZero() {
		l.To = in.To[:]
	}
	raw := marshal(l)
	out := &wire.SubsystemMessage{Content: raw, Signature: m.cfg.Identity.Sign(append([]byte(messagePrefix), raw...)), Hops: maxHops}
	m.pass(out, m.cfg.Name, in.To, 0)
}

// messageReceived verifies a subsystem message, then delivers it, forwards it, or both.
func (m *Mesh) messageReceived(c *conn, t *wire.SubsystemMessage) {
	var l wire.Content
	from, to, ok := readMessage(t, &l)
	if !ok {
		m.badMessage(c)
		return
	}
	s := m.topo.crdt.get(from)
	if from == m.cfg.Name || s == nil || s.Record.Incarnation != l.GetUid() {
		m.counters.MessagesStale++ // from a peer or incarnation that we do not know yet, or no longer know
		return
	}
	w := m.messages.seen[from]
	if w == nil {
		w = &window{}
		m.messages.seen[from] = w
	}
	if w.has(l.GetUid(), l.GetSeq()) {
		return
	}
	if !s.Record.Key.verifies(append([]byte(messagePrefix), t.GetContent()...), t.GetSignature()) {
		m.counters.BadSignatures++
		m.penalise(c, "passes on messages that are not signed by their sender")
		return
	}
	w.note(l.GetUid(), l.GetSeq())
	heeded := !m.mismatchExpired(from) && (!s.view.Outdated || Channel(l.GetChannel()) == ChannelIPAM)
	if (to.IsZero() || to == m.cfg.Name) && heeded { // forward it in any case: others may accept the sender
		m.fx.Received = append(m.fx.Received, ReceivedMessage{Channel: Channel(l.GetChannel()), From: from, Data: l.GetData()})
	}
	if to == m.cfg.Name || t.GetHops() <= 1 {
		return
	}
	next := &wire.SubsystemMessage{Content: t.GetContent(), Signature: t.GetSignature(), Hops: min(t.GetHops(), maxHops) - 1}
	m.pass(next, from, to, c.id)
}

// readMessage parses a message without checking its signature. to is zero for a broadcast.
func readMessage(t *wire.SubsystemMessage, l *wire.Content) (from, to Name, ok bool) {
	if len(t.GetContent()) > MaxMessage+1024 || proto.Unmarshal(t.GetContent(), l) != nil {
		return from, to, false
	}
	if from, ok = nameFromBytes(l.GetFrom()); !ok {
		return from, to, false
	}
	if len(l.GetTo()) > 0 {
		to, ok = nameFromBytes(l.GetTo())
	}
	return from, to, ok
}

// pass sends a message to the next hop towards its destination, or broadcasts it if to is zero. by is the connection that it came from.
func (m *Mesh) pass(t *wire.SubsystemMessage, from, to Name, by ConnID) {
	msg := &wire.Control{Kind: &wire.Control_SubsystemMessage{SubsystemMessage: t}}
	if to.IsZero() {
		m.passToAll(msg, from, by)
		return
	}
	c := m.conns.byPeer[to]
	if c == nil {
		c = m.conns.byPeer[m.nextHop(to)]
	}
	if c == nil {
		m.counters.MessagesLost++
		return
	}
	m.send(c.id, msg)
}

// passToAll sends a broadcast to the neighbours that would not get it otherwise. In a small network it skips the sender's own neighbours,
// which get it directly. In a sparse network it goes to every neighbour, so each peer gets about nine copies; broadcasts are rare, and the
// window drops duplicates.
func (m *Mesh) passToAll(msg *wire.Control, from Name, by ConnID) {
	var origin *Record
	if s := m.topo.crdt.get(from); s != nil && from != m.cfg.Name && !m.overlay.sparse {
		origin = &s.Record
	}
	m.messages.keep(passed{at: m.now, from: from, message: msg})
	for _, c := range m.conns.joined() {
		if c.id == by || c.peer == from || (origin != nil && origin.names(c.peer)) {
			continue
		}
		m.send(c.id, msg)
	}
}

// nextHop returns the neighbour on the shortest route of control connections to a peer, or zero if there is none. Data paths need not be
// up.
func (m *Mesh) nextHop(to Name) Name {
	if m.messages.hops == nil {
		m.messages.hops = m.topo.crdt.firstHops(sortedNames(m.conns.byPeer), m.cfg.Name)
	}
	return m.messages.hops[to]
}

// firstHops searches the records' links breadth first, and maps each peer to the root through which it was first found.
func (t *Topology) firstHops(roots []Name, self Name) map[Name]Name {
	out := map[Name]Name{self: {}}
	queue := make([]Name, 0, len(t.records))
	visit := func(n, by Name) {
		if _, seen := out[n]; !seen {
			out[n] = by
			queue = append(queue, n)
		}
	}
	for _, n := range roots {
		visit(n, n)
	}
	for at := 0; at < len(queue); at++ {
		e := t.records[queue[at]]
		if e == nil {
			continue
		}
		for i := range e.Record.Links.Len() {
			visit(e.Record.Links.Peer(i), out[queue[at]])
		}
	}
	return out
}

// A connection that a firewall drops loses messages until its ends notice. Each peer therefore keeps the latest broadcasts, and resends
// them to a neighbour that may have missed them:
//   - our connection to it was lost and is back, or
//   - it has lost its connection to the sender, which passToAll had relied on.
//
// The receiver's window drops duplicates.
const (
	resendFor   = 20 * time.Second // longer than it takes to notice the loss and reconnect
	resendCount = messageWindow
	resendBytes = 1 << 20
)

// recent holds the broadcasts that may have to be resent.
type recent struct {
	passed []passed // oldest first
	bytes  int      // total size of their contents
	cut    map[Name]cut
}

// passed is a broadcast as it was forwarded.
type passed struct {
	at      time.Time
	from    Name
	message *wire.Control
}

func (p passed) size() int { return len(p.message.GetSubsystemMessage().GetContent()) }

// cut records the loss of the connection to one incarnation of a peer.
type cut struct {
	at          time.Time
	incarnation uint64
}

func (r *recent) keep(p passed) {
	r.passed, r.bytes = append(r.passed, p), r.bytes+p.size()
}

// expire drops the entries that exceed the limits on age, count and size.
func (r *recent) expire(now time.Time) {
	for len(r.passed) > 0 && (len(r.passed) > resendCount || r.bytes > resendBytes || now.Sub(r.passed[0].at) > resendFor) {
		r.bytes -= r.passed[0].size()
		r.passed = slices.Delete(r.passed, 0, 1)
	}
	if len(r.passed) == 0 {
		r.passed = nil
	}
	maps.DeleteFunc(r.cut, func(_ Name, c cut) bool { return now.Sub(c.at) > resendFor })
}

// resendAfterCut resends the recent broadcasts on a connection that replaces a lost one.
func (m *Mesh) resendAfterCut(c *conn) {
	if was, ok := m.messages.cut[c.peer]; !ok || was.incarnation != c.incarnation {
		return
	}
	delete(m.messages.cut, c.peer)
	for _, p := range m.messages.passed {
		if p.from != c.peer {
			m.send(c.id, p.message)
		}
	}
}

// resendAround resends a peer's recent broadcasts to the neighbours that its record no longer lists. In a sparse network passToAll has
// already sent them there.
func (m *Mesh) resendAround(was, now *Record) {
	fromIt := func(p passed) bool { return p.from == now.Name }
	if m.overlay.sparse || was.Incarnation != now.Incarnation || !slices.ContainsFunc(m.messages.passed, fromIt) {
		return
	}
	for _, c := range m.conns.joined() {
		if !was.names(c.peer) || now.names(c.peer) {
			continue
		}
		for _, p := range m.messages.passed {
			if fromIt(p) {
				m.send(c.id, p.message)
			}
		}
	}
}
