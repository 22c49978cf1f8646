package peer

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/peer/wire"
)

// Timing of FastPaths.
const (
	fastHeartbeat = 500 * time.Millisecond // between heartbeats, and between reports
	fastFresh     = 2 * time.Second        // how long after a heartbeat its nonce counts as proof
	fastProofs    = 2                      // proofs needed before a path is used
	fastTrial     = 5 * time.Second        // minimum duration of a round of probing that fails
	fastLost      = 2250 * time.Millisecond
	fastProven    = 1250 * time.Millisecond // how long after an acknowledged heartbeat we report that ours arrive
	fastGrace     = 3 * time.Second         // added to fastLost for a peer that has just returned
	fastDoubt     = 6 * time.Second         // how long without proof user space is asked to show that it works
	fastDenials   = 2                       // reports without news of our heartbeats that show a path to be broken
	fastKnock     = 2 * time.Second         // between two FastKnocks of a peer
	fastLives     = 10 * time.Second        // how long a sign of life shows that a peer's host runs
	fastAway      = 10 * time.Minute        // how long a peer stays on without a sign of life
	fastUnlinked  = 5 * time.Second         // without discovery: how long a peer reachable through others has to reconnect
	fastRetry     = 2 * time.Second         // doubled with each failure, up to fastRetryMax
	fastRetryMax  = 20 * time.Second
	fastStable    = time.Minute // after this long on the path, the back-off restarts at fastRetry
)

// FastPaths decides which peers are on the kernel path, where the kernels exchange frames over VXLAN. Each end decides for the frames that
// it sends. A driver that performs the effects in order never sends a broadcast frame to a peer twice.
//
//	        may be used       heartbeats arrive both ways            shown to be broken, or may not be used,
//	off ───────────────► probing ─────────────────────► on      or the other end has left
//	 ▲  after a back-off   │  refused or shown to fail   │
//	 └─────────────────────┴────────────────────────────┘
//
// A heartbeat is a full-size frame with an unpredictable nonce, sent over VXLAN to all peers that are probing or on. The receiver reports the
// nonce over the authenticated session; only this proves that the heartbeat arrived. The report also says whether the reporter's own
// heartbeats arrive, so both ends know the state of both directions.
//
// The kernel keeps forwarding while a daemon is dead, stalled or slow, and user space does not. Silence and delay therefore never end a
// path. It counts as broken only if user space has made a round trip since the missing heartbeats were sent, and the peer's later reports
// still have no news of them. Each end judges its own direction. Time counts only while this daemon runs. Likewise, a probe fails only on
// such evidence or if the peer does not probe, and its proofs may be as late as the two daemons are.
//
// A peer without a connection stays on while its kernel answers (FastKnock), and for fastAway after that. The peers that are on are saved,
// and the next daemon adopts them. Both rules apply only to peers that the Scope expects back; other peers are on only while they are
// connected.
//
// A distant peer is probed only while one of the two ends needs the path, and leaves it when neither does. Each report says whether its
// sender needs the path, so one-way traffic opens both ends, and they never disagree for long.
//
// FastPaths is pure and not safe for concurrent use.
type FastPaths struct {
	peers       map[Name]*fastPeer
	nonces      fastNonces
	ticked      time.Time
	beatAt      time.Time // of the last heartbeat
	heartbeatAt time.Time // of the next
	inspectAt   time.Time
	idle        time.Duration // see FastTick
	eff         FastEffects
	saved       []byte
	scope       Scope
	secrets     []SecretID
}

// fastPeer is the state of one peer. While it is probing or on, at is fixed and froms only grows.
type fastPeer struct {
	FastPeer
	fastDemand
	at    netip.Addr
	froms []netip.Addr

	encrypted bool // encryption is up; false while off
	state     wire.FastState
	since     time.Time // when the state began
	fails     int
	retry     time.Time // not probed before
	failed    string    // why the path was last left or its probe failed
	trial     FastTrial
	gone      time.Time // when the driver forgot the peer; zero while it knows it

	// The following fields decide whether the peer may use the path without a control connection.
	tie      *ConnOrigin // nil: unknown
	barred   string      // why it may not; "" if it may
	unlinked time.Time   // since when the peer has no connection; zero if it has one or is gone

	// The following fields track the heartbeats to and from the peer.
	acked    time.Time      // send time of our latest heartbeat that is known to have arrived
	theirs   wire.FastState // in the peer's latest report; FastProbing before the first of a round
	joined   time.Time      // since when both ends are known to be ready for heartbeats
	proofs   int            // received in the current state
	carried  time.Time      // when one of the peer's heartbeats last carried a report
	missed   time.Duration  // time without proof
	denials  int            // reports since acked that deny our heartbeats, at most one for each heartbeat
	denied   time.Time      // FastPaths.beatAt at the latest of them
	unheard  time.Duration  // time without a sign of life from the peer's host
	knocked  time.Time
	removed  bool           // see FastRemoved
	nonce    wire.FastNonce // of the peer's latest heartbeat
	received time.Time      // when that heartbeat arrived
}

// FastInput is an input to FastPaths.Step.
type FastInput interface{ fastInput() }

type (
	// FastAdopt is the first input. It holds the saved state and the addresses that the kernel floods to.
	FastAdopt struct {
		Saved     []byte
		Flooded   []netip.Addr
		Barred    []netip.Addr // the flooded addresses that must no longer get clear text
		Encrypted []netip.Addr // the flooded addresses whose encryption is up
		Sealed    bool         // as in FastTick
		Scope     Scope
		Secrets   []SecretID // the passwords that this host accepts
		// SameTargets is set if the previous daemon had the same targets. It is the only evidence for a peer saved without a ConnOrigin.
		SameTargets bool
	}
	// FastTick advances time. Send it at the interval that Pace returns.
	FastTick struct {
		Sealed  bool // clear text may go to trusted peers only
		Scope   Scope
		Secrets []SecretID    // as in FastAdopt
		Idle    time.Duration // how long a distant peer stays busy after the last frame
	}
	// FastStop is the last input before the daemon stops. Only peers that the next daemon may adopt stay on.
	FastStop struct{ Scope Scope }
	// FastPeer describes a peer. Send it before each FastTick.
	FastPeer struct {
		Name        Name
		Incarnation uint64        // changes when the peer's daemon restarts
		At          netip.Addr    // its underlay address for this path; invalid if it has none
		Froms       []netip.Addr  // the possible source addresses of its datagrams
		Why         string        // why the path must not be used; "" if it may
		Pending     bool          // At and Why are not known yet
		Distant     bool          // it has no connection, in a sparse network
		Frames      uint64        // changes when user space sends frames to it
		Opening     bool          // the driver is still carrying out FastEffects.Opened, so its heartbeats cannot pass yet
		Patience    time.Duration // see Paths.Patience
		Trusted     bool          // clear text may go to it although there is a password
		Encrypt     bool          // the path must be encrypted, see FastEncryption
		Connected   bool          // there is a control connection
		Tie         ConnOrigin    // of that connection; for a distant peer, only Reserved and Secrets are set
		Hosts       []netip.Addr  // for FastKnock
	}
	// FastGone reports that the driver no longer knows a peer.
	FastGone struct{ Name Name }
	// FastRemoved reports that a peer has given up its addresses, or was deprived of them. It loses the path when it is gone.
	FastRemoved struct{ Name Name }
	// FastHeartbeat is a received heartbeat. The name in it is not authenticated.
	FastHeartbeat struct{ Heartbeat wire.FastHeartbeat }
	// FastReported is an authenticated report from a peer.
	FastReported struct {
		Name    Name
		Report  wire.FastReport
		Carried bool // it arrived inside a heartbeat
		// RoundTrip is the send time of the latest heartbeat in user space that the peer has answered.
		RoundTrip time.Time
	}
	// FastAnswered reports that a peer's kernel has answered a FastKnock. It is not authenticated.
	FastAnswered struct{ Name Name }
	// FastInspected answers FastEffects.Inspect. Do not send it if the inspection has failed.
	FastInspected struct {
		Began time.Time
		Used  map[netip.Addr]time.Time // when the kernel last exchanged a container's frame with each address
	}
)

func (FastAdopt) fastInput()     {}
func (FastTick) fastInput()      {}
func (FastStop) fastInput()      {}
func (FastPeer) fastInput()      {}
func (FastGone) fastInput()      {}
func (FastHeartbeat) fastInput() {}
func (FastReported) fastInput()  {}
func (FastAnswered) fastInput()  {}
func (FastRemoved) fastInput()   {}
func (FastInspected) fastInput() {}

// FastEffects are the actions that the driver performs after a step, in field order.
type FastEffects struct {
	Save       []byte // state for the next FastAdopt; nil: unchanged
	Raise      []FastEncryption
	Changed    bool // Allow and Heartbeats are set
	Allow      []netip.Addr
	Heartbeats []netip.Addr // the destinations of heartbeats
	Opened     []Name       // the peers that are probed from now on
	Moves      []FastMove
	Lower      []FastEncryption
	Heartbeat  *wire.FastNonce // to be sent now; nil: none
	Knocks     []FastKnock
	Inspect    bool // find out which paths the kernel uses, and send FastInspected
	Reports    []FastSend
}

// FastKnock asks a peer's kernel for a sign of life over the kernel path.
type FastKnock struct {
	Name  Name
	At    netip.Addr
	Hosts []netip.Addr // the IPv4 addresses that the peer may have itself
}

// FastEncryption describes the encryption of the kernel path to a peer. It is set up before any frame is sent or accepted, and removed
// after the last one.
type FastEncryption struct {
	Name  Name
	At    netip.Addr
	Froms []netip.Addr
}

// FastMove puts a peer on the kernel path or takes it off.
type FastMove struct {
	Name  Name // zero for a leftover of an earlier daemon that belongs to no peer
	On    bool
	At    netip.Addr   // the address to flood to
	Froms []netip.Addr // the addresses behind which MACs may have been learnt
	Why   string       // why the peer was taken off
}

// FastSend is a report to send over the session, and inside the heartbeat of the same step if there is one.
type FastSend struct {
	To     Name
	Report wire.FastReport
	// Carried is set if the copy in the heartbeat is enough. This avoids waking an idle peer, where heartbeats queue until it polls.
	Carried bool
}

// NewFastPaths returns a FastPaths without peers. It reads nonces from random, which must not fail.
func NewFastPaths(random io.Reader) *FastPaths {
	return &FastPaths{nonces: fastNonces{rand: random}, peers: map[Name]*fastPeer{}}
}

// Step handles one input and returns the effects.
func (f *FastPaths) Step(now time.Time, in FastInput) FastEffects {
	f.eff = FastEffects{}
	switch in := in.(type) {
	case FastAdopt:
		f.adopt(now, in)
	case FastTick:
		f.scope, f.secrets, f.idle = in.Scope, in.Secrets, in.Idle
		f.tick(now, in.Sealed)
	case FastStop:
		f.scope = in.Scope
		f.stop(now)
	case FastPeer:
		f.update(now, in)
	case FastInspected:
		f.inspected(in)
	case FastGone:
		if p := f.peers[in.Name]; p != nil && p.gone.IsZero() {
			p.gone = now
		}
	case FastRemoved:
		if p := f.peers[in.Name]; p != nil {
			p.removed = true
		}
	case FastHeartbeat:
		if p := f.peers[in.Heartbeat.Name]; p != nil && p.state != wire.FastOff {
			p.nonce, p.received = in.Heartbeat.Nonce, now
		}
	case FastReported:
		if p := f.peers[in.Name]; p != nil {
			if in.Carried {
				p.carried = now
			}
			f.reported(now, p, in.Report, in.RoundTrip)
		}
	case FastAnswered:
		if p := f.peers[in.Name]; p != nil && f.welcome(p) {
			p.unheard = 0
		}
	}
	if f.eff.Changed {
		f.list()
	}
	return f.eff
}

// Deadline returns the latest time for the next FastTick, or zero if none is needed.
func (f *FastPaths) Deadline() time.Time {
	if len(f.peers) == 0 {
		return time.Time{}
	}
	return f.heartbeatAt
}

// Pace returns the time until the next FastTick is due.
func (f *FastPaths) Pace(time.Time) time.Duration {
	pace := PaceIdle
	for _, p := range f.peers {
		switch {
		case p.state == wire.FastOff:
		case p.state == wire.FastProbing, p.doubted():
			return PaceBusy
		default:
			pace = PaceWaiting // the heartbeat interval
		}
	}
	return pace
}

// State returns the state of a peer and, unless it is on, the reason.
func (f *FastPaths) State(n Name) (state wire.FastState, why string) {
	p := f.peers[n]
	switch {
	case p == nil:
		return wire.FastOff, ""
	case p.state == wire.FastOn:
		return p.state, ""
	case p.Why != "":
		return p.state, p.Why
	case p.excluded():
		return p.state, p.barred
	case !p.needed():
		return p.state, textIdle
	case p.failed != "":
		return p.state, p.failed
	}
	return p.state, "it is being tried"
}

// FastTrial says what is known about the packets of a path that is not on. The zero value means that they are not why it is off.
type FastTrial struct {
	Untried   bool       // no probe has given an answer yet
	Blocked   netip.Addr // the address with which packets did not pass in the last probe or use
	Encrypted bool       // those packets were encrypted
}

// Trial describes the path to a peer.
func (f *FastPaths) Trial(n Name) FastTrial {
	p := f.peers[n]
	switch {
	case p == nil:
		return FastTrial{Untried: true}
	case p.state == wire.FastOn, p.Why != "", p.excluded(), !p.needed():
		return FastTrial{}
	case p.failed == "":
		return FastTrial{Untried: true}
	}
	return p.trial
}

// Carried maps each peer on the kernel path to whether its host is known to run.
type Carried map[Name]bool

// All returns the set of the peers. It is never nil.
func (c Carried) All() map[Name]bool {
	all := make(map[Name]bool, len(c))
	for n := range c {
		all[n] = true
	}
	return all
}

// FastStanding describes a peer that is probing or on.
type FastStanding struct {
	Name    Name
	At      netip.Addr
	On      bool
	Acked   time.Time // send time of the latest heartbeat that its daemon has acknowledged
	Doubted bool      // proof is overdue, and a round trip in user space would help to judge the path
	Lives   bool      // its host has recently given a sign of life
	Welcome bool      // it accepted one of this host's passwords when it was last connected
}

// Open iterates over the peers that are probing or on, in no particular order.
func (f *FastPaths) Open() iter.Seq[FastStanding] {
	return func(yield func(FastStanding) bool) {
		for _, p := range f.peers {
			if p.state != wire.FastOff && !yield(FastStanding{p.Name, p.at, p.state == wire.FastOn, p.acked, p.doubted(), p.unheard < fastLives, f.welcome(p)}) {
				return
			}
		}
	}
}

// Encrypts reports whether a peer that is probing or on needs encryption to the address.
func (f *FastPaths) Encrypts(a netip.Addr) bool {
	for _, p := range f.peers {
		if p.encrypted && p.at == a {
			return true
		}
	}
	return false
}

// At returns the address of a peer that is probing or on, and an invalid address for other peers.
func (f *FastPaths) At(n Name) netip.Addr {
	if p := f.peers[n]; p != nil && p.state != wire.FastOff {
		return p.at
	}
	return netip.Addr{}
}

// Froms returns the addresses that a peer's datagrams may come from. The result must not be modified.
func (f *FastPaths) Froms(n Name) []netip.Addr {
	if p := f.peers[n]; p != nil && p.state != wire.FastOff {
		return p.froms
	}
	return nil
}

// list fills in the effects Allow, Heartbeats and Save from the peers' states.
func (f *FastPaths) list() {
	var saved []fastSaved
	for _, n := range sortedNames(f.peers) {
		p := f.peers[n]
		if p.state == wire.FastOff {
			continue
		}
		f.eff.Allow = append(f.eff.Allow, p.froms...)
		if !slices.Contains(p.froms, p.at) {
			f.eff.Allow = append(f.eff.Allow, p.at)
		}
		f.eff.Heartbeats = append(f.eff.Heartbeats, p.at)
		if p.state == wire.FastOn && p.barred == "" {
			saved = append(saved, fastSaved{Name: p.Name, At: p.at, Froms: p.froms, Tie: p.tie, Hosts: p.Hosts})
		}
	}
	text, err := json.Marshal(saved)
	if err != nil {
		panic(fmt.Sprintf("peer: save kernel paths: %v", err)) // names and addresses always marshal
	}
	if !bytes.Equal(text, f.saved) {
		f.saved, f.eff.Save = text, text
	}
}

// fastSaved is the stored form of a peer that is on.
type fastSaved struct {
	Name  Name
	At    netip.Addr
	Froms []netip.Addr
	Tie   *ConnOrigin  `json:",omitempty"` // nil if no connection is known
	Hosts []netip.Addr `json:",omitempty"`
}

// refuses returns why the path to a saved peer must not be adopted, or "" if it may.
func (in FastAdopt) refuses(s fastSaved) string {
	switch {
	case slices.Contains(in.Barred, s.At):
		return "clear text must not go there"
	case s.Tie == nil && in.Scope.NoDiscovery && !in.SameTargets:
		return textUnconnected
	case s.Tie != nil && !inCommon(in.Secrets, s.Tie.Secrets):
		return "no password in common"
	}
	return in.Scope.bars(s.Name, s.Tie)
}

// adopt takes over from the previous daemon. A saved peer stays on if the kernel still floods to it and it is still allowed. Unreadable
// state counts as empty.
func (f *FastPaths) adopt(now time.Time, in FastAdopt) {
	var saved []fastSaved
	_ = json.Unmarshal(in.Saved, &saved)
	left := slices.Clone(in.Flooded)
	for _, s := range saved {
		i := slices.Index(left, s.At)
		if i < 0 || f.peers[s.Name] != nil {
			continue
		}
		left = slices.Delete(left, i, i+1)
		if why := in.refuses(s); why != "" {
			f.eff.Moves = append(f.eff.Moves, FastMove{Name: s.Name, At: s.At, Froms: s.Froms, Why: why})
			continue
		}
		f.peers[s.Name] = &fastPeer{
			Name: s.Name, Trusted: in.Sealed, Hosts: s.Hosts, at: s.At, froms: s.Froms, state: wire.FastOn, since: now, gone: now,
			encrypted: slices.Contains(in.Encrypted, s.At), tie: s.Tie, busy: true,
		}
	}
	for _, a := range left {
		f.eff.Moves = append(f.eff.Moves, FastMove{At: a, Froms: []netip.Addr{a}})
	}
	f.eff.Changed = true
}

// Check returns the first violated invariant.
func (f *FastPaths) Check() error {
	held := map[netip.Addr]Name{}
	for n, p := range f.peers {
		switch {
		case n != p.Name:
			return fmt.Errorf("fast paths: %s is kept as %s", p.Name, n)
		case p.state == wire.FastOff:
			continue
		case !p.at.IsValid():
			return fmt.Errorf("fast paths: %s is in state %d at no address", n, p.state)
		case p.broken() && p.state == wire.FastOn:
			return fmt.Errorf("fast paths: %s is on, and missed for %v", n, p.missed)
		}
		if other, taken := held[p.at]; taken {
			return fmt.Errorf("fast paths: %s and %s are both at %s", n, other, p.at)
		}
		held[p.at] = n
	}
	return nil
}
