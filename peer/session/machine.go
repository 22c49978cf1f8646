package session

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/crypto/curve25519"
	"golang.zx2c4.com/wireguard/tai64n"
)

// Config configures a Machine.
type Config struct {
	Private [32]byte  // our X25519 private key
	Rand    io.Reader // crypto/rand.Reader, except in tests
	Clock   *Clock    // read by Seal and Open; if nil, the first Step creates one that only Step advances
	NoAES   bool      // reject SuiteAESGCM, because the processor lacks AES instructions
	StdAES  bool      // use the standard library's AES-256-GCM
	Limits  Limits
}

// Limits are the constants of the WireGuard whitepaper, section 6.1. A zero field means the paper's value; tests
// shorten them.
type Limits struct {
	RekeyAfterMessages  uint64        // 2^60; 2^26 under AES-GCM
	RejectAfterMessages uint64        // 2^64 - 2^13 - 1; 2^32 under AES-GCM
	RekeyAfterTime      time.Duration // 120 s: the initiator renews a keypair that is in use
	RejectAfterTime     time.Duration // 180 s: a keypair no longer seals or opens
	RekeyAttemptTime    time.Duration // 90 s: an unanswered handshake is abandoned
	RekeyTimeout        time.Duration // 5 s, plus up to a third of a second: an initiation is repeated
	RekeyTimeoutMax     time.Duration // RekeyTimeout: from the second repetition on, the wait doubles up to this; not in the paper
	KeepaliveTimeout    time.Duration // 10 s: received data without a reply triggers a keepalive
	CookieLifetime      time.Duration // 120 s
	InitiationGap       time.Duration // 20 ms: minimum between two initiations from one peer, unless it may choose SuiteClear
	Poll                time.Duration // 1 s: how often the timers of live keypairs are checked; not in the paper
}

// An attacker's advantage against GCM grows with the square of the number of blocks under one key (RFC 8446, section 5.5; RFC 9001, section
// 6.6 and appendix B). 2^26 messages of 1,400 bytes are 2^32.5 blocks, for an advantage below 2^-60; 2^32 messages give 2^-50. The paper's
// limit of 2^60 would be unsafe. At a million messages a second, the lower limit costs one more handshake per minute.
const (
	gcmRekeyAfterMessages  = 1 << 26
	gcmRejectAfterMessages = 1 << 32

	paperRekeyAfterMessages  = 1 << 60
	paperRejectAfterMessages = 1<<64 - 1<<13 - 1
)

func (l Limits) withDefaults() Limits {
	l.RekeyAfterMessages = cmp.Or(l.RekeyAfterMessages, paperRekeyAfterMessages)
	l.RejectAfterMessages = min(cmp.Or(l.RejectAfterMessages, paperRejectAfterMessages), paperRejectAfterMessages)
	l.RekeyAfterTime = cmp.Or(l.RekeyAfterTime, 120*time.Second)
	l.RejectAfterTime = cmp.Or(l.RejectAfterTime, 180*time.Second)
	l.RekeyAttemptTime = cmp.Or(l.RekeyAttemptTime, 90*time.Second)
	l.RekeyTimeout = cmp.Or(l.RekeyTimeout, 5*time.Second)
	l.RekeyTimeoutMax = max(l.RekeyTimeoutMax, l.RekeyTimeout)
	l.KeepaliveTimeout = cmp.Or(l.KeepaliveTimeout, 10*time.Second)
	l.CookieLifetime = cmp.Or(l.CookieLifetime, 120*time.Second)
	l.InitiationGap = cmp.Or(l.InitiationGap, 20*time.Millisecond)
	l.Poll = cmp.Or(l.Poll, time.Second)
	return l
}

func (l *Limits) rekey(s Suite) uint64 {
	if s == SuiteAESGCM {
		return min(l.RekeyAfterMessages, gcmRekeyAfterMessages)
	}
	return l.RekeyAfterMessages
}

func (l *Limits) reject(s Suite) uint64 {
	if s == SuiteAESGCM {
		return min(l.RejectAfterMessages, gcmRejectAfterMessages)
	}
	return l.RejectAfterMessages
}

// Machine runs the WireGuard protocol for one identity and all its peers. It is not safe for concurrent use; the Keys and Keypairs that it
// returns are.
//
// Two independent processes run for each peer. One is our own attempt to get a keypair:
//
//	           Want, in use for 120 s, 15 s of silence, many messages
//	┌────────┐ ─────────────────────────────────────────────────────► ┌───────────────────┐ ──┐ 5 s: send
//	│  idle  │                                                        │ initiation sent,  │   │ another
//	│        │ ◄───────────────────────────────────────────────────── │ handshake in hand │ ◄─┘
//	└────────┘  message 2: Install as current, Keepalive              └───────────────────┘
//	            the peer's attempt gave a keypair meanwhile             │       ▲
//	            90 s: Failed                                            └───────┘
//	                                                                     message 3: keep the cookie for the next one
//
// The other answers the peer's attempts, and keeps no state except the keypair:
//
//	message 1 ──► mac1? ──► under load: cookie? rate? ──► decrypts? ──► known, newer, not too soon? ──► message 2,
//	                │ no              │ no: message 3         │ no                  │ no               Install as next
//	                └─────────────────┴─────── Dropped ───────┴─────────────────────┘
//
// The comment on Keys shows the life cycle of keypairs.
type Machine struct {
	noise   noiseSide
	public  PublicKey
	macs    macKeys
	limits  *Limits
	noAES   bool
	stdAES  bool
	clock   *Clock
	jar     cookieJar
	limiter limiter
	peers   map[PublicKey]*peer
	order   []*peer // in the order they were added, to keep effects deterministic
	indexes map[uint32]*peer
	next    stamp // no peer has a timer before this; 0: no timers
	closed  bool
}

// New returns a Machine without peers. It returns an error if Rand is nil or the private key is invalid.
func New(cfg Config) (*Machine, error) {
	if cfg.Rand == nil {
		return nil, errors.New("session: no source of randomness")
	}
	side, err := newNoiseSide(cfg.Private, cfg.Rand)
	if err != nil {
		return nil, fmt.Errorf("session: private key: %w", err)
	}
	limits := cfg.Limits.withDefaults()
	m := &Machine{
		noise: side, public: PublicKey(side.static.Public), limits: &limits, noAES: cfg.NoAES, stdAES: cfg.StdAES, clock: cfg.Clock,
		peers: make(map[PublicKey]*peer), indexes: make(map[uint32]*peer),
	}
	m.macs = newMACKeys(m.public)
	return m, nil
}

// PublicKey returns our public key.
func (m *Machine) PublicKey() PublicKey { return m.public }

// Addressee returns a function that reports whether a datagram is an initiation or a response for the holder of a public key. The function
// costs one hash and is safe for concurrent use. It lets several Machines share a port.
func Addressee(key PublicKey) func(msg []byte) bool {
	macs := newMACKeys(key)
	return func(msg []byte) bool {
		_, err := parseHandshake(msg)
		return err == nil && macs.validMAC1(msg)
	}
}

// Keys returns the keypairs of a peer for the data plane, or nil for an unknown peer. The pointer stays the same until the peer is removed.
func (m *Machine) Keys(key PublicKey) *Keys {
	if p := m.peers[key]; p != nil {
		return p.keys
	}
	return nil
}

// Step runs the timers that are due at now, then handles the input, and returns the effects.
func (m *Machine) Step(now time.Time, in Input) Effects {
	var e Effects
	if m.closed {
		return e
	}
	if m.clock == nil {
		m.clock = NewClock(now)
	}
	m.clock.Advance(now)
	t := step{m: m, e: &e, wall: now, now: m.clock.stamp()}
	t.timers()
	switch in := in.(type) {
	case AddPeer:
		t.addPeer(in)
	case RemovePeer:
		t.removePeer(m.peers[in.Key])
	case Datagram:
		if reason, ok := t.datagram(in); !ok {
			e.drop(reason)
		}
	case Want:
		if p := m.peers[in.Key]; p != nil {
			t.want(p)
		} else {
			e.drop(DropUnknownPeer)
		}
	case Rekey:
		t.rekey(m.peers[in.Key])
	case Tick:
	}
	return e
}

// Deadline returns when the next Step is due, or zero if no timer is pending. It may be early but never late.
func (m *Machine) Deadline() time.Time {
	if m.next == 0 || m.closed {
		return time.Time{}
	}
	return m.clock.time(m.next)
}

// Close zeroes all keys, including our private key. Later Steps do nothing.
func (m *Machine) Close() {
	if m.closed {
		return
	}
	m.closed = true
	t := step{m: m, e: &Effects{}}
	for _, p := range slices.Clone(m.order) {
		t.removePeer(p)
	}
	clear(m.noise.static.Private)
	m.macs, m.jar, m.limiter = macKeys{}, cookieJar{}, limiter{}
}

// addPeer adds or updates a peer. It rejects keys of low order, so that a later Diffie-Hellman with the key cannot fail.
func (t step) addPeer(in AddPeer) {
	shared, err := curve25519.X25519(t.m.noise.static.Private, in.Key[:])
	clear(shared)
	if err != nil || in.Key == t.m.public || !in.Suite.known() {
		t.e.drop(DropBadPeer)
		return
	}
	p := t.m.peers[in.Key]
	if p == nil {
		p = &peer{key: in.Key, keys: &Keys{clock: t.m.clock, stdAES: t.m.stdAES}, macs: macSender{keys: newMACKeys(in.Key)}}
		t.m.peers[in.Key] = p
		t.m.order = append(t.m.order, p)
	}
	if p.clear != in.Clear {
		t.abandon(p)
		t.forget(p, func(k *Keypair) bool { return k.id.suite == SuiteClear })
		p.lastSent, p.accepted = 0, 0
	}
	p.psk, p.suite, p.clear = in.PSK, in.Suite, in.Clear
	if a := &p.attempt; a.sent > 2 { // the peer may answer now, so end the back-off
		a.sent, a.retry = 0, max(t.now, p.lastSent+int64(t.m.limits.RekeyTimeout))
		t.service(p)
	}
	if tai64n.Timestamp(in.Newest).After(p.newest) {
		p.newest = in.Newest
	}
}

func (t step) removePeer(p *peer) {
	if p == nil {
		return
	}
	t.abandon(p)
	t.forget(p, func(*Keypair) bool { return true })
	delete(t.m.peers, p.key)
	t.m.order = slices.DeleteFunc(t.m.order, func(q *peer) bool { return q == p })
	*p = peer{}
}

// newIndex draws an unused random index and assigns it to the peer.
func (m *Machine) newIndex(p *peer) (uint32, error) {
	var b [4]byte
	for {
		if _, err := io.ReadFull(m.noise.rand, b[:]); err != nil {
			return 0, err
		}
		i := binary.LittleEndian.Uint32(b[:])
		if _, taken := m.indexes[i]; !taken {
			m.indexes[i] = p
			return i, nil
		}
	}
}
