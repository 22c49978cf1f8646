package peer

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/peer/wire"
)

// Capability is a bit of a record's capability set. Unknown bits are kept and
// ignored.
type Capability uint64

// Capabilities a peer can announce.
const (
	// CapAES means that the peer has AES instructions and supports the AES-256-GCM suite for data sessions.
	CapAES Capability = 1 << iota
	// CapFast means that the peer can use the kernel path; see FastPaths.
	CapFast
	// CapESP4 and CapESP6 mean that the peer's kernel can encrypt the kernel path with ESP over IPv4 and IPv6.
	CapESP4
	CapESP6
	_ // five bits of capsRequired
	_
	_
	_
	_
	// capOnDemand always accompanies CapFast. Peers require it for the kernel path between hosts that are not neighbours.
	capOnDemand
	// CapNewcomer means that the peer has entered no network yet. It shares no state and no frames until it drops the bit.
	CapNewcomer
	// capCurrent distinguishes the hosts that speak this protocol; see PeerView.Outdated.
	capCurrent
	// CapReturning means that the peer is ephemeral and may have been forgotten, so others may have its addresses by now. Hosts that have
	// lost it take no state and no frames from it until it drops the bit.
	CapReturning
	_ // a bit of capsRequired
	// CapDiscovery means that the peer shows the network's containers to other programs, so it needs their exposed ports.
	CapDiscovery
	// CapStopping means that the peer still carries frames, but no longer reports changes of its containers.
	CapStopping
)

// capsRequired holds the bits that every record has. Peers require them, or they withhold frames, calls and passwords.
const capsRequired Capability = 0b11111<<4 | capCurrent | 1<<13

// announced returns the bits of a record whose host has the capabilities c.
func (c Capability) announced() Capability {
	if c&CapFast != 0 {
		c |= capOnDemand
	}
	return c | capsRequired
}

// Limits of a record. A record that exceeds one is rejected as a whole.
const (
	maxRecordBytes = 64 << 10
	maxAddresses   = 64
	maxAddressLen  = 262 // a host name of 253 bytes, brackets, colon and port
	maxNickname    = 253
	maxLinks       = 1024
)

// recordPrefix is prepended to a record's bytes for signing, so that a signature made for another purpose is never valid for a record.
const recordPrefix = "weave record v1\x00"

// Errors of OpenRecord; all mean that the record must not be used.
var (
	ErrBadRecord    = errors.New("malformed record")
	ErrBadSignature = errors.New("record's signature does not match its key")
)

// Record is a peer's description of itself, which is spread to the whole network.
type Record struct {
	Name         Name
	Nickname     string
	Key          PublicKey
	Incarnation  uint64 // random per start of the daemon
	Version      uint64 // higher replaces lower
	Addresses    []string
	Links        Links // sorted by peer
	Capabilities Capability
	Port         uint16     // TCP and UDP
	Secrets      []SecretID // of the passwords it accepts, sorted
	MTU          uint16     // the largest packet that its containers accept, in bytes; 0 = not reported
	TunnelKey    TunnelKey
	Tenure       Tenure
	Ephemeral    time.Duration // see Config.Ephemeral; whole seconds
}

// TunnelKey is the public key of the WireGuard device that encrypts a peer's kernel path, or zero if it has none. It differs from the
// peer's identity, whose private key never leaves the daemon.
type TunnelKey [32]byte

// IsZero reports whether the key is unset.
func (k TunnelKey) IsZero() bool { return k == TunnelKey{} }

// Signed is a record together with the exact bytes that its peer signed. It is immutable, including Record.
type Signed struct {
	Record Record

	bytes     []byte
	signature []byte
	x25519    [32]byte // of Record.Key; set once verified
	verified  bool
	view      *PeerView // of Record; set once verified
}

// seal marks the record as verified and sets the derived fields.
func (s *Signed) seal(x25519 [32]byte) {
	s.x25519, s.verified = x25519, true
	s.view = peerView(s)
}

// hash returns the record's contribution to checksums. It uses the signature, which is effectively random.
func (s *Signed) hash() uint64 { return binary.LittleEndian.Uint64(s.signature) }

// SignRecord signs a record. The record's key must be the identity's.
func (id Identity) SignRecord(r Record) Signed {
	raw := marshal(r.wire())
	s := Signed{Record: r, bytes: raw, signature: id.Sign(appendSigned(nil, raw))}
	s.seal(id.x25519)
	return s
}

// OpenRecord parses, validates and verifies a record that came from the
// network. The error wraps ErrBadRecord, ErrBadKey or ErrBadSignature.
func OpenRecord(w *wire.SignedRecord) (Signed, error) {
	s, err := parseSigned(w)
	if err != nil {
		return Signed{}, err
	}
	if err := s.verify(new([]byte)); err != nil {
		return Signed{}, err
	}
	return s, nil
}

// Wire returns the message that carries the signed bytes. The caller must not modify it.
func (s Signed) Wire() *wire.SignedRecord {
	return &wire.SignedRecord{Record: s.bytes, Signature: s.signature}
}

// Compare orders two records of one name by age: version, then Incarnation, then
// bytes. It returns 0 only for identical records.
func (s *Signed) Compare(o *Signed) int {
	return cmp.Or(
		cmp.Compare(s.Record.Version, o.Record.Version),
		cmp.Compare(s.Record.Incarnation, o.Record.Incarnation),
		bytes.Compare(s.bytes, o.bytes),
		bytes.Compare(s.signature, o.signature),
	)
}

// parseSigned parses and validates a record without checking the signature. That check is expensive, and unnecessary for a record that is
// already held.
func parseSigned(w *wire.SignedRecord) (Signed, error) {
	raw := w.GetRecord()
	if len(raw) == 0 || len(raw) > maxRecordBytes || len(w.GetSignature()) != ed25519.SignatureSize {
		return Signed{}, fmt.Errorf("%w: wrong size", ErrBadRecord)
	}
	r, err := parseRecord(raw)
	if err != nil {
		return Signed{}, err
	}
	return Signed{Record: r, bytes: raw, signature: w.GetSignature()}, nil
}

// verify checks the signature unless it is already verified. It builds the signed bytes in scratch, which the caller may reuse.
func (s *Signed) verify(scratch *[]byte) error {
	if s.verified {
		return nil
	}
	x, err := s.Record.Key.X25519()
	if err != nil {
		return err
	}
	*scratch = appendSigned((*scratch)[:0], s.bytes)
	if !s.Record.Key.verifies(*scratch, s.signature) {
		return ErrBadSignature
	}
	s.seal(x)
	return nil
}

// appendSigned appends the bytes that a record's signature covers.
func appendSigned(out, raw []byte) []byte {
	return append(append(slices.Grow(out, RoundCapacity(len(recordPrefix)+len(raw))), recordPrefix...), raw...)
}

func (r *Record) wire() *wire.Record {
	m := &wire.Record{
		Name:         r.Name[:],
		Nickname:     r.Nickname,
		Key:          r.Key[:],
		Uid:          r.Incarnation,
		Version:      r.Version,
		Addresses:    r.Addresses,
		Capabilities: uint64(r.Capabilities),
		Port:         uint32(r.Port),
		Mtu:          uint32(r.MTU),
		Ephemeral:    uint32(r.Ephemeral / time.Second),
	}
	if !r.TunnelKey.IsZero() {
		m.TunnelKey = r.TunnelKey[:]
	}
	m.Settled, m.Started, m.Rival = r.Tenure.Settled, r.Tenure.Started, r.Tenure.Rival
	for _, id := range r.Secrets {
		m.Secrets = append(m.Secrets, uint64(id))
	}
	for l := range r.Links.All() {
		m.Links = append(m.Links, &wire.Link{
			Peer:        l.Peer[:],
			Outbound:    l.Outbound,
			Established: l.Established,
			RttMicros:   uint32(l.RTT.Microseconds()),
			Address:     l.Address,
			Observed:    l.Observed,
			Stream:      l.Stream,
			Trusted:     l.Trusted,
		})
	}
	return m
}

// badAddress reports whether a is too long for an address or contains control characters.
func badAddress(a string) bool {
	return len(a) > maxAddressLen || strings.ContainsFunc(a, unicode.IsControl)
}

// marshal encodes a message whose content is already validated, so a failure is a bug.
func marshal(m proto.Message) []byte {
	raw, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		panic(fmt.Sprintf("peer: marshal %T: %v", m, err))
	}
	return raw
}

// RecordCache caches parsed and verified records, so that the many Meshes of a simulation share one copy of each and check each signature
// once. It is not safe for concurrent use. A nil *RecordCache caches nothing.
type RecordCache struct {
	young, old map[[ed25519.SignatureSize]byte]*Signed
	limit      int
}

// NewRecordCache returns a cache that holds between limit and 2·limit records.
func NewRecordCache(limit int) *RecordCache {
	return &RecordCache{limit: limit, young: make(map[[ed25519.SignatureSize]byte]*Signed)}
}

// parse is like parseSigned but returns the cached record for identical bytes. That record may already be verified.
func (o *RecordCache) parse(w *wire.SignedRecord) (*Signed, error) {
	if o == nil || len(w.GetSignature()) != ed25519.SignatureSize {
		s, err := parseSigned(w)
		return &s, err
	}
	key := [ed25519.SignatureSize]byte(w.GetSignature())
	s := cmp.Or(o.young[key], o.old[key])
	if s == nil || !bytes.Equal(s.bytes, w.GetRecord()) {
		parsed, err := parseSigned(w)
		if s = &parsed; err != nil {
			return s, err
		}
	}
	if o.young[key] != s && len(o.young) >= o.limit {
		o.old, o.young = o.young, make(map[[ed25519.SignatureSize]byte]*Signed, o.limit)
	}
	o.young[key] = s
	return s, nil
}
