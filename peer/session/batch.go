package session

// Batch seals consecutive messages, such as the pieces of one packet. It checks the keypair, reserves counters and holds the key once for
// all of them, instead of once per message. It is not safe for concurrent use. The zero value is a batch that has not begun.
//
//	      Keypair.Batch              Seal, n times at most                End
//	(none) ───────────► (the key is held) ──────────────► (the same) ─────────► (none)
type Batch struct {
	pair             *Keypair
	first, next, end uint64 // counter values
	now              stamp
	data             bool // a message was not a keepalive
}

// Batch begins a batch of at most n messages, n ≥ 1. Call End soon, because it delays the wiping of a keypair that is zeroed meanwhile.
// Unused counter values are skipped, which looks like loss to the receiver.
//
// It returns ErrExpired, ErrUnconfirmed or ErrExhausted. The last also applies if fewer than n counter values remain; those are then lost.
func (k *Keypair) Batch(n int) (Batch, error) { return k.BatchAs(false, n) }

// BatchAs is like Batch, and marks all messages as light if light is set; see SealAs.
func (k *Keypair) BatchAs(light bool, n int) (Batch, error) {
	now := k.keys.clock.stamp()
	if !k.sealing.enter() {
		k.leaveSealing()
		return Batch{}, ErrExpired
	}
	first, err := k.reserve(uint64(n), light, now)
	if err != nil {
		k.leaveSealing()
		return Batch{}, err
	}
	return Batch{pair: k, first: first, next: first, end: first + uint64(n), now: now}, nil
}

// Begun reports whether the batch has begun and not yet ended.
func (r *Batch) Begun() bool { return r.pair != nil }

// Seal seals the next message like Keypair.Seal. It panics if called more than n times.
func (r *Batch) Seal(dst, plaintext []byte) []byte {
	if r.next == r.end {
		panic("session: Seal called beyond the end of the batch")
	}
	r.next++
	r.data = r.data || len(plaintext) > 0
	return r.pair.seal(dst, plaintext, r.next-1)
}

// End releases the key.
func (r *Batch) End() {
	if r.next > r.first {
		r.pair.keys.sent(r.now, r.data)
	}
	r.pair.leaveSealing()
	*r = Batch{}
}
