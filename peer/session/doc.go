// Package session implements the WireGuard protocol: it agrees on keys with other peers and seals the messages between them. It follows the
// WireGuard whitepaper (https://www.wireguard.com/papers/wireguard.pdf), and its tests run against wireguard-go. It uses no socket, clock
// or goroutine; the calling code, called the driver, provides those.
//
// # Terms
//   - Machine: the protocol state of one identity and all its peers. Step takes an Input and returns Effects.
//   - Keypair: the result of a handshake. Seal and Open convert between plaintexts and data messages, and a Batch seals several in a row.
//     Export derives a shared secret for other uses, such as encryption in the kernel.
//   - Keys: the keypairs of one peer, which the data plane reads without a lock.
//   - Clock: the coarse time that Seal and Open read.
//   - Suite: WireGuard's ChaCha20-Poly1305, or between two weave peers AES-256-GCM or no encryption.
//
// # Usage
//
// One goroutine owns the Machine. It feeds in handshake datagrams (types 1 to 3), Wants, and a Tick whenever Deadline is reached; Deadline
// may change with each Step. It performs the Effects in order: Install, Send, Keepalive, Retire. For receiving, the data path keeps a map
// from receiver index to Keypair, which Install and Retire update. For sending, it uses each peer's Keys:
//
//	clock.Advance(time.Now())              // once per batch
//	if k := keys.Sending(); k != nil {
//		buf, err = k.Seal(buf, plaintext)  // ErrExhausted and ErrExpired: as if k were nil
//	} else {
//		...                                // send the Machine Want{Key: peer}
//	}
//
// Step updates Keys itself, so an initiator may send with a new keypair before its Install is performed. Answers take a round trip, and by
// then the index is in the map.
//
// # Concurrency
//
// A Machine is not safe for concurrent use. Keys, Keypair and Clock are, also concurrently with their Machine. Seal and Open do not
// allocate, and the only lock that they take regularly guards a Keypair's replay window.
//
// # Differences from the paper
//   - A keypair is zeroed after 180 s, as soon as it can no longer seal or open; the paper allows 540 s. Handshake state is wiped when the
//     handshake succeeds, is repeated or is abandoned. Copies inside hash functions and big-integer code are out of reach in Go and the
//     Noise library.
//   - The paper allows forgetting our own initiation when the peer's arrives. Here both continue, so simultaneous handshakes succeed in one
//     round trip instead of after a retry five seconds later. A late response may then give a keypair that the peer has dropped; see Rekey.
//   - The timers of an active keypair are polled once a second (Limits.Poll), so they fire up to that much late.
//   - Plaintexts are not padded to 16 bytes. Receivers do not require it (tested against wireguard-go). A caller that wants to hide lengths
//     must pad.
//   - Light messages, between peers that support them, use the upper half of the counter range and a separate replay window, so that they
//     may overtake all other messages.
//   - AES-GCM is rekeyed after 2^26 messages and rejected after 2^32, because the paper's limits are safe only for ChaCha20-Poly1305; see
//     Limits.
//   - With Limits.RekeyTimeoutMax, repeated initiations back off, so that the late answer of an overloaded peer still counts.
//   - Initiations carry strictly increasing timestamps, even if the wall clock is set back while the Machine runs.
//
// # Design notes
//   - An identity is one Ed25519 seed, and its X25519 key is the Montgomery form of the same key. A record thus carries one key, and one
//     peer's signature cannot be paired with another's session.
//   - Only the replay filter and the timestamp type of wireguard-go are used, because its other parts read the clock and start goroutines.
//
// Peer addresses, the content of plaintexts, queues of data that waits for a key, counters and logs belong in the driver.
package session
