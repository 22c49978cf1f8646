package filter

import (
	"hash/maphash"
	"sync/atomic"

	"weave.example/weave/stack/tally"
)

// Stamp is a time in whole seconds since an epoch that the caller chooses, fixed for the life of a Flows.
type Stamp uint32

// Idle timeouts of flows, in seconds. Only packets in the direction of the first one renew a flow. An open TCP connection outlasts the
// keep-alive interval (RFC 1122, section 4.2.3.6).
const (
	FlowHandshake = 30 // TCP during the handshake
	FlowOnce      = 60 // other protocols, until a second packet
	FlowNew       = 180
	FlowTCP       = 3 * 3600
	FlowClosed    = 60
	FlowFragments = 30
)

const (
	flowWays    = 4
	flowBuckets = 1 << 15 // 131,072 flows, 2 MiB
)

// flowSlot holds one flow. tag is a keyed hash of its tuple, and flows with equal tags count as one. In a full table a collision has a
// probability of 2^-47, and the key keeps an attacker from searching for one.
//
//	state   expiry (32) | closed (1) | the client has ended (1) | the server has ended (1) | generation (29)
type flowSlot struct {
	tag   atomic.Uint64
	state atomic.Uint64
}

const (
	closedBit   = 1 << 31 // by a FIN from each side, or by a RST
	clientEnded = 1 << 30 // it has sent the first FIN, or a RST
	serverEnded = 1 << 29
	endMask     = closedBit | clientEnded | serverEnded
	genMask     = serverEnded - 1
)

// Flows is a table of allowed flows, each with the generation of the filter that allowed it. A full bucket evicts the flow that would
// expire first.
type Flows struct {
	Denials *tally.Table // counts the packets that the rules deny

	seed    maphash.Seed
	gen     atomic.Uint32
	began   atomic.Uint32 // one more than the Stamp of Begin; 0 before
	evicted atomic.Uint64
	buckets [][flowWays]flowSlot
}

// NewFlows returns an empty table.
func NewFlows(seed maphash.Seed) *Flows {
	return &Flows{Denials: tally.New(seed), seed: seed, buckets: make([][flowWays]flowSlot, flowBuckets)}
}

// After Begin, an unknown packet from a low to an ephemeral port may be a reply for so many seconds. Such a TCP segment is judged as a
// reply. Such a datagram starts no flow, which would let the real client's packets pass as replies.
const midwayTime, inFlightTime = 60, 1

// Begin records that the table has missed the start of all older connections.
func (f *Flows) Begin(now Stamp) { f.began.Store(uint32(now) + 1) }

// mayAnswer reports whether a packet goes from a low to an ephemeral port, within a time after Begin.
func (f *Flows) mayAnswer(now, within Stamp, t *tuple) bool {
	if !hasPorts(t.proto) || t.sport >= tally.FirstEphemeral || t.dport < tally.FirstEphemeral {
		return false
	}
	began := Stamp(f.began.Load())
	return began != 0 && now < began+within
}

// Evicted returns the number of flows that were evicted before they expired.
func (f *Flows) Evicted() uint64 { return f.evicted.Load() }

// tag returns the hash of a tuple, which is never 0.
func (f *Flows) tag(t tuple) uint64 {
	var b [37]byte
	src, dst := t.src.As16(), t.dst.As16()
	copy(b[:], src[:])
	copy(b[16:], dst[:])
	b[32], b[33], b[34], b[35], b[36] = t.proto, byte(t.sport>>8), byte(t.sport), byte(t.dport>>8), byte(t.dport)
	return maphash.Bytes(f.seed, b[:]) | 1
}

// fragmentTag returns the tag that all fragments of a packet share. IPv4 includes the protocol (RFC 791, section 3.2); IPv6 does not (RFC
// 8200, section 4.5).
func (f *Flows) fragmentTag(p *packet) uint64 {
	var b [38]byte
	src, dst := p.tuple.src.As16(), p.tuple.dst.As16()
	copy(b[:], src[:])
	copy(b[16:], dst[:])
	if p.tuple.src.Is4() {
		b[32] = p.tuple.proto
	}
	b[33], b[34], b[35], b[36] = byte(p.fragmentID>>24), byte(p.fragmentID>>16), byte(p.fragmentID>>8), byte(p.fragmentID)
	return maphash.Bytes(f.seed, b[:]) | 1
}

func (f *Flows) bucket(tag uint64) *[flowWays]flowSlot {
	return &f.buckets[tag>>1%flowBuckets]
}

// find returns the slot and state of an unexpired flow, or nil.
func (f *Flows) find(now Stamp, tag uint64) (*flowSlot, uint64) {
	b := f.bucket(tag)
	for i := range b {
		s := &b[i]
		if s.tag.Load() != tag {
			continue
		}
		state := s.state.Load()
		if s.tag.Load() == tag && expiry(state) > now { // the slot may have been reused meanwhile
			return s, state
		}
	}
	return nil, 0
}

func expiry(state uint64) Stamp { return Stamp(state >> 32) }

// flowState returns the state of a flow. ended has bits of endMask.
func flowState(until Stamp, ended uint64, gen uint32) uint64 {
	return uint64(until)<<32 | ended | uint64(gen&genMask)
}

// change replaces the state that find has returned, unless a packet on another processor has changed it since.
func (s *flowSlot) change(state, next uint64) {
	if next != state {
		s.state.CompareAndSwap(state, next)
	}
}

// put inserts or updates a flow.
func (f *Flows) put(now Stamp, tag, state uint64) {
	b := f.bucket(tag)
	worst := &b[0]
	for i := range b {
		s := &b[i]
		if t := s.tag.Load(); t == tag || t == 0 {
			worst = s
			break
		}
		if expiry(s.state.Load()) < expiry(worst.state.Load()) {
			worst = s
		}
	}
	if worst.tag.Load() != tag {
		if expiry(worst.state.Load()) > now {
			f.evicted.Add(1)
		}
		worst.state.Store(0) // so that the new tag is never seen with the old state
		worst.tag.Store(tag)
	}
	worst.state.Store(state)
}
