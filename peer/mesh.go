package peer

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"time"

	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/peer/wire"
)

// The range of protocol versions that this package supports.
const (
	MinProtocol = 1
	MaxProtocol = 2
)

// Config configures a Mesh. Identity, Name, Incarnation, Port and Rand are required.
type Config struct {
	Identity       Identity
	Name           Name
	Nickname       string
	Incarnation    uint64 // random per start of the daemon
	Port           uint16 // TCP and UDP
	PortFound      bool   // Port was picked automatically, so targets without a port use DefaultPort
	Addresses      []string
	Capabilities   Capability
	MTU            uint16 // see Record
	TunnelKey      TunnelKey
	NoDiscovery    bool           // dial only targets, and send nothing to peers that are not connected
	ConnLimit      int            // limit on inbound plus outbound connections; 0 = none
	SparseAbove    int            // the size of the largest full mesh, for tests; 0 = the default
	Password       bool           // shown to users as "encrypted"
	TrustedSubnets []netip.Prefix // peers in these subnets exchange unencrypted data with us if they trust us too
	Secrets        []SecretID     // of the accepted passwords, sorted
	Shunned        []SecretID     // peers that accept one of these passwords are refused
	Rand           rand.Source
	Records        *RecordCache         // shared by the meshes of a simulation; nil = none
	Pins           map[Name]PublicKey   // as saved, see Saved.Restore
	PinsUsed       map[Name]time.Time   // as saved
	Rulings        map[PublicKey]Ruling // as saved
	Contacts       []Contact            // as saved
	Version        uint64               // as saved
	KnownAddresses []string             // as saved; dialled like discovered ones
	Reached        []string             // the saved addresses, including those that are not to be dialled
	Settled        time.Time            // when the state arrived on this machine, see Tenure
	Original       []byte               // as saved: the record of the peer whose clone we are

	// Ephemeral is how long this peer may be unreachable before the others forget it, rounded up to seconds. It is 0 for a lasting peer.
	Ephemeral time.Duration
}

// Mesh is the state machine of the control plane; see the package comment.
type Mesh struct {
	cfg     Config
	rng     *rand.Rand
	own     ownRecord
	topo    membership
	conns   connTable
	dialler dialler

	overlay  overlay
	gossip   gossip
	messages messages
	counters Counters
	fx       Effects
	now      time.Time
	deadline time.Time
	stale    bool // the published View is out of date
	left     bool
}

// NewMesh returns a mesh that knows only itself. It panics if Identity, Name or Rand is missing. The first Step may have any Input.
func NewMesh(cfg Config) *Mesh {
	if cfg.Identity.IsZero() || cfg.Name.IsZero() || cfg.Rand == nil {
		panic("peer: NewMesh needs Identity, Name and Rand")
	}
	cfg.Nickname = spelling.Printable(cfg.Nickname, maxNickname, spelling.ControlsMarked)
	cfg.Addresses = ownAddresses(cfg.Addresses)
	cfg.Ephemeral = (min(max(cfg.Ephemeral, 0), math.MaxUint32*time.Second) + time.Second - 1).Truncate(time.Second)
	m := &Mesh{cfg: cfg, rng: rand.New(cfg.Rand), stale: true}
	m.own = ownRecord{version: cfg.Version, reserved: cfg.Version}
	m.topo = membership{trust: newTrust(cfg), lostAt: make(map[Name]time.Time), pace: make(map[Name]bucket)}
	m.conns = connTable{byID: make(map[ConnID]*conn), byPeer: make(map[Name]*conn), paths: make(map[Name]path)}
	m.overlay.observed = make(map[Name]addressList)
	m.gossip.missing, m.gossip.asked = make(map[Name]absent), make(map[Name]request)
	m.messages.seen, m.messages.cut = make(map[Name]*window), make(map[Name]cut)
	m.dialler = newDialler(cfg)
	m.recallOriginal(cfg.Original)
	return m
}

// Step handles one input and returns the effects. now must not decrease between calls.
func (m *Mesh) Step(now time.Time, in Input) Effects {
	m.now = now
	if m.own.signed.bytes == nil {
		m.publishOwn()
	}
	m.handle(in)
	m.settle()
	fx := m.fx
	m.fx = Effects{}
	return fx
}

// Deadline returns the latest time for the next Step.
func (m *Mesh) Deadline() time.Time { return m.deadline }

// Counters returns the current counters, which may be ahead of the View's.
func (m *Mesh) Counters() Counters { return m.counters }

// Holds returns the incarnation and version of the record held for a name, or zeros if there is none.
func (m *Mesh) Holds(n Name) (incarnation, version uint64) {
	if s := m.topo.crdt.get(n); s != nil {
		return s.Record.Incarnation, s.Record.Version
	}
	return 0, 0
}

// Sum returns the number of reachable peers' records, a checksum of those records, and the approximate size of all records in bytes.
func (m *Mesh) Sum() (count int, sum uint64, bytes int) {
	s := m.sums()
	return s.count, s.root, m.topo.crdt.bytes
}

// Snapshot returns the records held, sorted by name.
func (m *Mesh) Snapshot() []Signed { return m.topo.crdt.Snapshot() }

func (m *Mesh) handle(in Input) {
	switch in := in.(type) {
	case Tick:
	case Connect:
		m.addTargets(in)
	case Forget:
		m.forgetTargets(in.Targets)
	case Expel:
		m.fx.Ruled = m.expel(in.Peer)
	case Remove:
		m.fx.Ruled = m.remove(in)
	case Departed:
		m.departed(in.Peer, true)
	case Vacated:
		m.departed(in.Peer, false)
	case Reset:
		m.reset(in.Peer)
	case Admit:
		m.fx.Ruled = m.admitAgain(in.Peer)
	case Resolved:
		m.resolved(in)
	case Rejoin:
		m.rejoin()
	case Leave:
		m.leave(in.Reason)
	case DialAnswered:
		m.dialler.noteAnswer(in.Address)
	case DialFailed:
		m.dialFailed(in)
	case ConnUp:
		m.connUp(in)
	case ConnDown:
		if c := m.conns.byID[in.Conn]; c != nil {
			m.removeConn(c, in.Reason)
		}
	case Received:
		m.received(in)
	case SendMessage:
		m.sendMessage(in)
	case PathChanged:
		m.pathChanged(in)
	case LocalAddresses:
		m.cfg.Addresses = ownAddresses(in.Addresses)
		m.ownGained()
	case Entered:
		m.cfg.Capabilities &^= CapNewcomer
		m.ownGained()
	case Stopping:
		m.setStopping()
	case Returning:
		m.setReturning(in.Is)
	case MTU:
		m.cfg.MTU = in.MTU
		m.ownGained()
	case Tunnel:
		m.cfg.TunnelKey = in.Key
		m.ownGained()
	case Secrets:
		m.cfg.Secrets, m.cfg.Shunned, m.cfg.Password = in.IDs, nil, !Passwordless(in.IDs)
		m.ownLost() // publish at once: data sessions are keyed by these passwords
		m.topo.touch(m.now, 0)
		m.dialler.retry(func(a *attempt) bool { return a.cause.Refused() })
	default:
		panic(fmt.Sprintf("peer: unknown input %T", in))
	}
}

// settle does all work that is due and computes the next deadline. The order matters: a stage may create work for later stages, never for
// earlier ones.
func (m *Mesh) settle() {
	m.messages.expire(m.now)
	m.expireGreetings()
	m.prune()
	if m.due(m.topo.dueAt()) {
		m.closeMismatched()
	}
	if m.due(m.own.dueAt()) {
		m.publishOwn()
	}
	m.sweepPins()
	if m.due(m.topo.dueAt()) {
		m.recompute()
	}
	if m.due(m.dialler.dueAt(m.now)) {
		m.reviewAttempts()
	}
	m.runGossip()
	if m.stale {
		m.stale = false
		m.fx.Publish = m.view()
	}
	m.deadline = m.nextDeadline()
}

// due reports whether the deadline at has been reached. The zero time means never.
func (m *Mesh) due(at time.Time) bool { return !at.IsZero() && !m.now.Before(at) }

func (m *Mesh) nextDeadline() time.Time {
	var next time.Time
	for _, t := range []time.Time{
		m.own.dueAt(), m.topo.dueAt(), m.dialler.dueAt(m.now), m.gossip.dueAt(m.flushEvery()), m.overlay.pruneAt, m.conns.greetingDeadline(),
	} {
		next = earlier(next, t)
	}
	return next
}

func (m *Mesh) send(c ConnID, msg *wire.Control) {
	m.fx.Send = append(m.fx.Send, Send{Conn: c, Message: msg})
}

func (m *Mesh) save(key string, value []byte) {
	m.fx.Save = append(m.fx.Save, Save{Key: key, Value: value})
}

func (m *Mesh) event(l Level, text string, attrs ...Attr) {
	m.fx.Events = append(m.fx.Events, Event{Level: l, Text: text, Attrs: attrs})
}

// leave closes all connections with a Goodbye and stops dialling.
func (m *Mesh) leave(reason string) {
	m.left = true
	for _, c := range m.conns.sorted() {
		m.closeConn(c, reason)
	}
	m.dialler.touch()
}
