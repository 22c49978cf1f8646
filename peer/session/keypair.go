package session

import (
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
)

// Errors of Seal and Open. They are preallocated, so a caller can count each kind.
var (
	// ErrExpired means that the keypair is older than Limits.RejectAfterTime or was zeroed.
	ErrExpired = errors.New("session: keypair has expired")
	// ErrExhausted means that the keypair has sealed Limits.RejectAfterMessages messages.
	ErrExhausted = errors.New("session: keypair has sealed as many messages as it may")
	// ErrUnconfirmed means that a responder must not send yet, because the initiator has not proved that it holds the keypair.
	ErrUnconfirmed = errors.New("session: keypair is not confirmed by its initiator yet")
	// ErrMalformed means that the message is too short, of another type, or for another receiver index.
	ErrMalformed = errors.New("session: not a data message for this keypair")
	// ErrForged means that the authentication tag is wrong.
	ErrForged = errors.New("session: data message is not authentic")
	// ErrReplayed means that the message is authentic, but was seen before or is older than the replay window.
	ErrReplayed = errors.New("session: data message was seen before")
)

// Keypair is a pair of transport keys from one handshake: one seals, the other opens. It is safe for concurrent use. Seal and Open do not
// allocate.
type Keypair struct {
	id      keypairID
	limits  *Limits
	keys    *Keys
	created stamp

	confirmed atomic.Bool
	exporter  [32]byte // wiped together with the sending key

	_       [64]byte // keeps senders' fields, receivers' fields and read-only fields on separate cache lines
	sealing guard
	counter atomic.Uint64 // of the next ordinary message
	light   atomic.Uint64 // of the next light message
	send    cipher.AEAD

	_         [64]byte
	opening   guard
	receive   cipher.AEAD
	mu        sync.Mutex // guards only seen and seenLight
	seen      window
	seenLight window
}

// lightFrom is the first counter value of light messages, which may overtake others in transit (SealAs). They have their own counter and
// replay window, so the messages that they overtake are never rejected as too old.
const lightFrom = 1 << 63

// keypairID is the immutable part of a keypair.
type keypairID struct {
	peer      PublicKey
	local     uint32
	remote    uint32
	suite     Suite
	initiator bool
}

// newKeypair builds a keypair from the two transport keys and wipes the arguments.
func newKeypair(id keypairID, keys *Keys, limits *Limits, send, receive *[32]byte) (*Keypair, error) {
	defer clear(send[:])
	defer clear(receive[:])
	k := &Keypair{id: id, keys: keys, limits: limits, created: keys.clock.stamp()}
	var err error
	if k.exporter, err = newExporter(id.initiator, send, receive); err != nil {
		return nil, err
	}
	if k.send, err = id.suite.aead(send, keys.stdAES); err != nil {
		return nil, err
	}
	if k.receive, err = id.suite.aead(receive, keys.stdAES); err != nil {
		return nil, err
	}
	k.confirmed.Store(id.initiator)
	return k, nil
}

// LocalIndex returns the receiver index of incoming data messages.
func (k *Keypair) LocalIndex() uint32 { return k.id.local }

// RemoteIndex returns the receiver index of outgoing data messages.
func (k *Keypair) RemoteIndex() uint32 { return k.id.remote }

// Suite returns the keypair's cipher suite.
func (k *Keypair) Suite() Suite { return k.id.suite }

// Initiator reports whether we initiated the keypair's handshake.
func (k *Keypair) Initiator() bool { return k.id.initiator }

// Peer returns the public key of the other end.
func (k *Keypair) Peer() PublicKey { return k.id.peer }

// Confirmed reports whether both ends are known to hold the keypair. That is true at once for the initiator, and for the responder after it
// has opened a data message.
func (k *Keypair) Confirmed() bool { return k.confirmed.Load() }

// usable reports whether the keypair is within its limits of age and message count.
func (k *Keypair) usable() bool {
	return k.keys.clock.stamp()-k.created < int64(k.limits.RejectAfterTime) &&
		k.sealed() < k.limits.reject(k.id.suite)
}

// sealed returns the number of messages sealed, including light ones.
func (k *Keypair) sealed() uint64 { return k.counter.Load() + k.light.Load() }

// Seal appends a data message (header, ciphertext and tag: Overhead bytes more than the plaintext) to dst and returns the extended slice.
// An empty plaintext is a keepalive. The plaintext must either not overlap the free space of dst, or lie exactly where its ciphertext goes,
// at dst[len(dst)+HeaderLen:]. Seal does not pad; WireGuard's receivers do not require it.
//
// It returns ErrExpired, ErrExhausted or ErrUnconfirmed. After an error, the header's place behind dst may have been overwritten.
func (k *Keypair) Seal(dst, plaintext []byte) ([]byte, error) {
	return k.SealAs(false, dst, plaintext)
}

// SealAs is like Seal, and marks the message as light if light is set. A light message may overtake any number of others. The peer must
// support light messages.
func (k *Keypair) SealAs(light bool, dst, plaintext []byte) ([]byte, error) {
	r, err := k.BatchAs(light, 1)
	if err != nil {
		return dst, err
	}
	out := r.Seal(dst, plaintext)
	r.End()
	return out, nil
}

// Open is like OpenTo but decrypts in place, so the plaintext is a slice of msg.
func (k *Keypair) Open(msg []byte) ([]byte, error) {
	if len(msg) < Overhead {
		return nil, ErrMalformed
	}
	return k.OpenTo(msg[HeaderLen:HeaderLen], msg)
}

// OpenTo authenticates and decrypts a data message and appends the plaintext to dst. The free space of dst must either not overlap msg, or
// start exactly at its ciphertext, msg[HeaderLen:]. The replay check comes after authentication, so forgeries cannot move the window. The
// first message opened confirms a responder's keypair and makes it the one to send with.
//
// It returns ErrMalformed, ErrExpired, ErrForged or ErrReplayed. After the last two, the plaintext's place may have been overwritten.
func (k *Keypair) OpenTo(dst, msg []byte) ([]byte, error) {
	if len(msg) < Overhead || binary.LittleEndian.Uint32(msg) != typeData ||
		binary.LittleEndian.Uint32(msg[4:]) != k.id.local {
		return nil, ErrMalformed
	}
	if !k.opening.enter() {
		k.leaveOpening()
		return nil, ErrExpired
	}
	plaintext, err := k.open(dst, msg)
	k.leaveOpening()
	return plaintext, err
}

func (k *Keypair) open(dst, msg []byte) ([]byte, error) {
	now := k.keys.clock.stamp()
	if now-k.created >= int64(k.limits.RejectAfterTime) {
		return nil, ErrExpired
	}
	counter := binary.LittleEndian.Uint64(msg[8:])
	binary.LittleEndian.PutUint32(msg[4:], 0) // builds the nonce in place, as in seal
	plaintext, err := k.receive.Open(dst, msg[4:HeaderLen], msg[HeaderLen:], nil)
	binary.LittleEndian.PutUint32(msg[4:], k.id.local)
	if err != nil {
		return nil, ErrForged
	}
	k.mu.Lock()
	seen := &k.seen
	if counter >= lightFrom {
		seen, counter = &k.seenLight, counter-lightFrom
	}
	fresh := seen.fresh(counter, k.limits.reject(k.id.suite))
	k.mu.Unlock()
	if !fresh {
		return nil, ErrReplayed
	}
	if !k.confirmed.Load() {
		k.keys.promote(k)
	}
	k.keys.received(now, len(plaintext) > len(dst))
	return plaintext, nil
}

// Zero invalidates the keypair. Seal and Open fail from now on, and each key is wiped as soon as no goroutine is using it. Zero may be
// called more than once.
func (k *Keypair) Zero() {
	if k.sealing.close() {
		k.wipeSealing()
	}
	if k.opening.close() {
		wipeObject(k.receive)
	}
}

// reserve reserves the counter values for n messages and returns the first.
func (k *Keypair) reserve(n uint64, light bool, now stamp) (first uint64, err error) {
	limit := min(k.limits.reject(k.id.suite), lightFrom)
	if now-k.created >= int64(k.limits.RejectAfterTime) {
		return 0, ErrExpired
	}
	if !k.confirmed.Load() {
		return 0, ErrUnconfirmed
	}
	if k.sealed() >= limit { // checked first, so that failed calls never wrap the counters around
		return 0, ErrExhausted
	}
	numbers, others, from := &k.counter, &k.light, uint64(0)
	if light {
		numbers, others, from = &k.light, &k.counter, lightFrom
	}
	// Losing callers also add to the counter. Check the value that our Add returned, so that they cannot fail the last valid caller.
	next := numbers.Add(n)
	if next+others.Load() > limit {
		return 0, ErrExhausted
	}
	return from + next - n, nil
}

// seal seals one message with a reserved counter value.
func (k *Keypair) seal(dst, plaintext []byte, number uint64) []byte {
	at := len(dst)
	out := slices.Grow(dst, Overhead+len(plaintext))[:at+HeaderLen]
	header := out[at:]
	// Build the nonce inside the header while the receiver index is zero. A nonce on the stack would escape to the heap through the AEAD
	// interface.
	binary.LittleEndian.PutUint32(header, typeData)
	binary.LittleEndian.PutUint32(header[4:], 0)
	binary.LittleEndian.PutUint64(header[8:], number)
	out = k.send.Seal(out, header[4:], plaintext, nil)
	binary.LittleEndian.PutUint32(header[4:], k.id.remote)
	return out
}

func (k *Keypair) leaveSealing() {
	if k.sealing.leave() {
		k.wipeSealing()
	}
}

func (k *Keypair) wipeSealing() {
	wipeObject(k.send)
	clear(k.exporter[:])
}

func (k *Keypair) leaveOpening() {
	if k.opening.leave() {
		wipeObject(k.receive)
	}
}

// guard lets many goroutines use a key while another may close it. No goroutine enters after close, and the last one to leave wipes the
// key, so it is never wiped while in use.
//
// After close, users holds math.MinInt64 plus the number of users, and is thus negative.
type guard struct {
	users atomic.Int64
	wiped atomic.Bool
}

// enter reports whether the key may be used. The caller must call leave in either case.
func (g *guard) enter() bool { return g.users.Add(1) > 0 }

// leave reports whether the caller must wipe the key: it is closed and this was its last user.
func (g *guard) leave() bool {
	return g.users.Add(-1) == math.MinInt64 && g.wiped.CompareAndSwap(false, true)
}

// close prevents further entering and reports whether the caller must wipe the key. It may be called more than once.
func (g *guard) close() bool {
	for {
		n := g.users.Load()
		if n < 0 {
			return false
		}
		if g.users.CompareAndSwap(n, n+math.MinInt64) {
			return n == 0 && g.wiped.CompareAndSwap(false, true)
		}
	}
}
