package session

import (
	"encoding/binary"
	"io"
	"time"

	"golang.zx2c4.com/wireguard/tai64n"
)

// peer is the Machine's state for one peer.
type peer struct {
	key   PublicKey
	psk   [32]byte
	suite Suite
	clear bool
	keys  *Keys
	macs  macSender

	attempt  attempt
	lastSent stamp // when we last sent message 1 or 2

	newest   tai64n.Timestamp // of the initiations accepted from this peer
	accepted stamp            // when the last initiation was accepted
	stamped  time.Time        // the timestamp of our last initiation
	next     stamp            // when to check the timers again; 0: none pending
}

// attempt is our attempt to get a keypair as initiator. It repeats initiations until one is answered.
type attempt struct {
	began     stamp // 0: no attempt is in progress
	retry     stamp // when to send the next initiation
	sent      int   // initiations
	had       *Keypair
	handshake *handshake // of the last initiation; nil before the first
	index     uint32     // its sender index
}

// step holds the context of one call of Step.
type step struct {
	m    *Machine
	e    *Effects
	wall time.Time
	now  stamp
}

// want starts an attempt unless one is in progress. Its first initiation waits until RekeyTimeout after our last handshake message.
func (t step) want(p *peer) {
	if p.attempt.began != 0 {
		return
	}
	p.attempt = attempt{began: t.now, retry: t.now, had: p.keys.current.Load()}
	if p.lastSent != 0 {
		p.attempt.retry = max(t.now, p.lastSent+int64(t.m.limits.RekeyTimeout))
	}
	t.service(p)
}

// rekey replaces any attempt by one that begins at once.
func (t step) rekey(p *peer) {
	if p == nil {
		t.e.drop(DropUnknownPeer)
		return
	}
	t.abandon(p)
	p.lastSent = 0
	t.want(p)
}

// timers services every peer whose timer is due.
func (t step) timers() {
	if t.m.next == 0 || t.now < t.m.next {
		return
	}
	t.m.next = 0
	for _, p := range t.m.order {
		if p.next != 0 && t.now >= p.next {
			t.service(p)
		} else {
			t.m.schedule(p.next)
		}
	}
}

// service does everything that is due for a peer and schedules its next check.
func (t step) service(p *peer) {
	t.forget(p, func(k *Keypair) bool { return t.now-k.created >= int64(t.m.limits.RejectAfterTime) })
	t.activity(p)
	t.retry(p)
	p.next = t.nextService(p)
	t.m.schedule(p.next)
}

// forget retires and zeroes the keypairs that are dead or were replaced.
func (t step) forget(p *peer, dead func(*Keypair) bool) {
	for _, k := range p.keys.collect(dead) {
		k.Zero()
		delete(t.m.indexes, k.id.local)
		t.e.Retire = append(t.e.Retire, Retire{Peer: p.key, Index: k.id.local})
	}
}

// activity acts on the traffic that Seal and Open recorded: it sends due keepalives, and rekeys after silence or when a keypair is old.
func (t step) activity(p *peer) {
	l, k := t.m.limits, p.keys.current.Load()
	if k == nil {
		return
	}
	if owed := p.keys.owed.Load(); owed != 0 && t.now-owed >= int64(l.KeepaliveTimeout) {
		p.keys.owed.CompareAndSwap(owed, 0)
		t.e.Keepalive = append(t.e.Keepalive, p.key)
	}
	silence := l.KeepaliveTimeout + l.RekeyTimeout
	if since := p.keys.awaiting.Load(); since != 0 && t.now-since >= int64(silence) {
		p.keys.awaiting.CompareAndSwap(since, 0)
		t.want(p)
		return
	}
	if k.sealed() >= l.rekey(k.id.suite) || (k.id.initiator && t.aged(p, k)) {
		t.want(p)
	}
}

// aged reports whether a keypair that we initiated must be renewed: it sealed a message after RekeyAfterTime, or opened one so late that a
// keepalive and a handshake only just fit before RejectAfterTime.
func (t step) aged(p *peer, k *Keypair) bool {
	l := t.m.limits
	sent, received := p.keys.lastSent.Load(), p.keys.lastReceived.Load()
	lastCall := l.RejectAfterTime - l.KeepaliveTimeout - l.RekeyTimeout
	return sent-k.created >= int64(l.RekeyAfterTime) || received-k.created >= int64(lastCall)
}

// retry sends the next initiation of an attempt, or ends the attempt.
func (t step) retry(p *peer) {
	a := &p.attempt
	if a.began == 0 || t.now < a.retry {
		return
	}
	if k := p.keys.Sending(); k != nil && k != a.had { // the peer's own attempt has succeeded meanwhile
		t.abandon(p)
		return
	}
	if t.now-a.began >= int64(t.m.limits.RekeyAttemptTime) {
		t.abandon(p)
		t.e.Failed = append(t.e.Failed, p.key)
		return
	}
	t.initiate(p)
}

// initiate sends message 1, each time with a new ephemeral key and index.
func (t step) initiate(p *peer) {
	a := &p.attempt
	t.dropHandshake(p)
	a.sent++
	wait := min(t.m.limits.RekeyTimeout<<min(max(a.sent-2, 0), 8), t.m.limits.RekeyTimeoutMax)
	a.retry = t.now + int64(wait) + t.jitter(wait)
	p.lastSent = t.now
	hs, err := t.m.noise.begin(p.suite, p.suite.prologue(), &p.key, &p.psk)
	if err != nil {
		t.e.drop(DropNoRandom)
		return
	}
	index, err := t.m.newIndex(p)
	if err != nil {
		hs.wipe()
		t.e.drop(DropNoRandom)
		return
	}
	a.handshake, a.index = hs, index
	msg, err := hs.initiate(newInitiation(p.suite, index), p.timestamp(t.wall))
	if err != nil {
		t.dropHandshake(p)
		t.e.drop(DropNoRandom)
		return
	}
	msg = p.macs.seal(msg, t.now, int64(t.m.limits.CookieLifetime))
	p.keys.sent(t.now, false)
	t.e.Send = append(t.e.Send, Send{Peer: p.key, Bytes: msg})
}

// abandon ends an attempt and wipes its state.
func (t step) abandon(p *peer) {
	t.dropHandshake(p)
	p.attempt = attempt{}
}

func (t step) dropHandshake(p *peer) {
	if p.attempt.handshake != nil {
		p.attempt.handshake.wipe()
		p.attempt.handshake = nil
		delete(t.m.indexes, p.attempt.index)
	}
}

// jitter returns a random delay of up to wait/15, a third of a second for RekeyTimeout. It desynchronises two peers that started at the
// same moment.
func (t step) jitter(wait time.Duration) int64 {
	var b [2]byte
	if _, err := io.ReadFull(t.m.noise.rand, b[:]); err != nil {
		return 0
	}
	return int64(wait) / 15 * int64(binary.LittleEndian.Uint16(b[:])) >> 16
}

// nextService returns the earliest time at which service could have work. The data plane's activity is unpredictable, so a peer with
// keypairs is checked every Limits.Poll.
func (t step) nextService(p *peer) stamp {
	next := stamp(0)
	if p.attempt.began != 0 {
		next = p.attempt.retry
	}
	for _, k := range []*Keypair{p.keys.current.Load(), p.keys.prior.Load(), p.keys.next.Load()} {
		if k != nil {
			next = earlier(next, k.created+int64(t.m.limits.RejectAfterTime))
			next = earlier(next, t.now+int64(t.m.limits.Poll))
		}
	}
	return next
}

func (m *Machine) schedule(at stamp) { m.next = earlier(m.next, at) }

// earlier returns the earlier of two stamps. 0 means never.
func earlier(a, b stamp) stamp {
	if a == 0 || (b != 0 && b < a) {
		return b
	}
	return a
}

// A TAI64N label (https://cr.yp.to/libtai/tai64.html) is seconds since 1970 TAI plus 2^62, then nanoseconds, big endian. Like WireGuard, we
// take TAI to be UTC + 10 s and round the nanoseconds down, to reveal little about our clock.
const (
	taiBase  = 1<<62 + 10
	taiBlur  = 1 << 24
	taiNanos = 8 // offset of the nanoseconds
)

// timestampAt is like tai64n.Now for a given time, which that package does not offer.
func timestampAt(at time.Time) (out tai64n.Timestamp) {
	binary.BigEndian.PutUint64(out[:], taiBase+uint64(at.Unix()))
	binary.BigEndian.PutUint32(out[taiNanos:], uint32(at.Nanosecond())&^(taiBlur-1))
	return out
}

// timestamp returns the timestamp for the next initiation. It is later than all earlier ones, even if the wall clock was set back.
func (p *peer) timestamp(wall time.Time) tai64n.Timestamp {
	for p.stamped.Equal(wall) || !timestampAt(wall).After(timestampAt(p.stamped)) {
		wall = p.stamped.Add(taiBlur)
	}
	p.stamped = wall
	return timestampAt(wall)
}
