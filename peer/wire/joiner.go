package wire

import (
	"encoding/binary"

	"weave.example/weave/internal/util/inetsum"
)

// Sink receives the packets that a Joiner assembles.
type Sink interface {
	// Packet receives one packet in one or two parts, suitable for one writev. parts[0] starts with the virtio-net header. It holds the
	// whole frame if that is a super-frame or at most 2 KB long; otherwise it holds at least the first 256 bytes or all headers.
	// The parts are valid only during the call. Packet must not call the Joiner.
	Packet(source uint32, parts [][]byte)
}

const (
	maxRuns = 8    // limit on pending runs
	scratch = 2048 // bytes; frames up to this size reach the sink in one part
	eager   = 256  // bytes of longer frames that are copied to the first part
)

// Opener decrypts the data messages of a session. *session.Keypair implements it.
type Opener interface {
	// OpenTo authenticates a data message and appends its plaintext to dst. The free space of dst either does not overlap the message or
	// starts exactly at its ciphertext.
	OpenTo(dst, msg []byte) ([]byte, error)
}

// Joiner turns plaintexts back into packets, one batch of datagrams at a time. It is not safe for concurrent use.
//
// FRAMEs go to the sink at once, except for pure TCP ACKs, of which only the last of a series is delivered. Consecutive SEGMENTs form a
// run, which goes to the sink as one packet:
//
//	            first SEGMENT           next index, same headers
//	(free) ----------------> (pending) -------------+
//	   ^                      |   ^                 |
//	   |                      |   +-----------------+
//	   +----------------------+ last index arrived, a FRAME or whole packet of this source, room needed, Flush
//
// The runs of one source are emitted in the order in which they began. No run outlives the batch. Only FRAGMENTs do, in a bounded
// reassembler.
type Joiner struct {
	sink  Sink
	plain bool

	runs  [maxRuns]run
	order [maxRuns]*run // pending runs, oldest first, then the free ones
	used  int           // number of pending runs

	pieces reassembler

	ack      acknowledgement
	outdated uint64
	parts    [2][]byte
	room     [VnetLen + scratch]byte
	saved    [NetworkLen + segmentLen + maxHeaders]byte // the bytes that Open temporarily overwrites
}

// NewJoiner returns a Joiner that feeds sink. Set plain for a TAP without offloads: every packet is then one frame with complete checksums,
// no longer than the sender's MTU, with a zero virtio-net header.
func NewJoiner(sink Sink, plain bool) *Joiner {
	j := &Joiner{sink: sink, plain: plain}
	for i := range j.runs {
		j.order[i] = &j.runs[i]
	}
	return j
}

// Open decrypts a peer's data message of at least DataOverhead bytes. If it is the next SEGMENT of the latest run, Open decrypts it
// directly to its place in that packet, which avoids a copy, and returns joined = true. Any other plaintext is left inside msg, to be
// passed to Add. Errors come from the Opener.
func (j *Joiner) Open(source uint32, by Opener, msg []byte) (plaintext []byte, joined bool, err error) {
	home := msg[DataHeaderLen : len(msg)-TagLen]
	var r *run
	if j.used > 0 {
		r = j.order[j.used-1]
	}
	skip := 0
	if r != nil && r.source != source {
		if skip = r.skipped(source); skip > 0 {
			source = r.source
		}
	}
	if r == nil || !r.expects(source, len(home)-skip) {
		plaintext, err = by.OpenTo(home[:0], msg)
		return plaintext, false, err
	}
	spot := r.buf[r.end-r.lead-skip:][:len(home):len(home)]
	saved := j.saved[:copy(j.saved[:], spot[:skip+r.lead])]
	plaintext, err = by.OpenTo(spot[:0], msg)
	joined = err == nil && (skip == 0 || r.within(plaintext)) && r.matches(plaintext[skip:])
	if !joined && err == nil {
		plaintext = home[:copy(home, plaintext)]
	}
	copy(spot, saved)
	if joined {
		r.extend(len(home) - skip)
		j.grown(r)
	}
	return plaintext, joined, err
}

// Add handles one decrypted plaintext from a peer. Frames of other networks are attributed to other sources; see SourceIn. Add does not
// retain the plaintext, but may modify it in plain mode.
//
// It returns the kind of the plaintext, or of its first record. The caller must handle KindHeartbeat, KindRelay, KindFlood and KindFast.
// KindEnd is a keepalive, and all other kinds have been handled. A fault drops the plaintext, or the rest of a bundle.
func (j *Joiner) Add(source uint32, plaintext []byte) (Kind, Fault) {
	if len(plaintext) == 0 {
		return KindEnd, FaultNone
	}
	kind := Kind(plaintext[0])
	switch kind {
	case KindEnd, KindHeartbeat, KindRelay, KindFlood, KindFast:
		return kind, FaultNone
	case KindFrame:
		return kind, j.addFrames(source, plaintext)
	case KindSegment:
		return kind, j.addSegment(source, plaintext)
	case KindFragment:
		return kind, j.addFragment(source, plaintext)
	case KindNetwork:
		return j.addNetwork(source, plaintext)
	}
	return kind, FaultKind
}

// Flush ends a batch and emits everything that is pending.
func (j *Joiner) Flush() {
	for j.used > 0 {
		j.emit(0)
	}
	j.release()
}

// Evicted returns the number of partly received packets that were dropped to make room for others.
func (j *Joiner) Evicted() uint64 { return j.pieces.evicted }

// Forget drops the fragments of a source that is gone.
func (j *Joiner) Forget(source uint32) { j.pieces.forget(source) }

func (j *Joiner) addFrames(source uint32, b []byte) Fault {
	j.flushSource(source)
	for len(b) > 0 && Kind(b[0]) != KindEnd {
		if Kind(b[0]) != KindFrame {
			return FaultKind
		}
		if len(b) < frameLen {
			return FaultShort
		}
		n := frameLen + int(binary.BigEndian.Uint16(b[2:]))
		if n > len(b) || n < frameLen+EthernetLen {
			return FaultShort
		}
		v := vnet{csumStart: binary.BigEndian.Uint16(b[4:]), csumOffset: binary.BigEndian.Uint16(b[6:])}
		if b[1]&frameCsumValid != 0 {
			v.flags = vnetDataValid
		}
		if b[1]&frameNeedsCsum != 0 {
			v.flags |= vnetNeedsCsum
		} else {
			v.csumStart, v.csumOffset = 0, 0
		}
		if fault := j.frame(source, &v, b[frameLen:n]); fault != FaultNone {
			return fault
		}
		b = b[n:]
	}
	return FaultNone
}

// frame checks and emits a frame that is not a super-frame.
func (j *Joiner) frame(source uint32, v *vnet, frame []byte) Fault {
	if v.flags&vnetNeedsCsum != 0 {
		if !csumFits(v.csumStart, v.csumOffset, len(frame)) {
			return FaultOffload
		}
		if j.plain {
			l4 := frame[v.csumStart:]
			binary.BigEndian.PutUint16(l4[v.csumOffset:], inetsum.NonZero(0, l4))
		}
	}
	if j.plain {
		*v = vnet{}
	}
	if !j.keep(source, v, frame) {
		j.release()
		j.give(source, v, frame)
	}
	return FaultNone
}

// give passes a frame that is not a super-frame to the sink.
func (j *Joiner) give(source uint32, v *vnet, frame []byte) {
	v.put(j.room[:])
	n := len(frame)
	if n > scratch {
		n = eager
	}
	copy(j.room[VnetLen:], frame[:n])
	j.parts[0], j.parts[1] = j.room[:VnetLen+n], frame[n:]
	if n == len(frame) {
		j.sink.Packet(source, j.parts[:1])
	} else {
		j.sink.Packet(source, j.parts[:2])
	}
	j.parts = [2][]byte{}
}

// addSegment appends a segment to the run that it continues, or starts a new run.
func (j *Joiner) addSegment(source uint32, b []byte) Fault {
	if len(b) < segmentLen {
		return FaultShort
	}
	for i := j.used - 1; i >= 0; i-- {
		if r := j.order[i]; r.continues(source, b) {
			r.add(b)
			j.grown(r)
			return FaultNone
		}
	}
	s, h, fault := checkSegment(b)
	if fault != FaultNone {
		return fault
	}
	j.flushComplete(source)
	if j.used == maxRuns {
		j.emit(0)
	}
	r := j.order[j.used]
	j.used++
	r.begin(source, &s, h, b)
	j.grown(r)
	return FaultNone
}

// grown is called after a segment was added to r. It emits the runs that are now finished.
func (j *Joiner) grown(r *run) {
	if r.complete() {
		j.flushComplete(r.source)
	}
}

// flushSource emits all runs of a source, so that its next packet does not overtake them.
func (j *Joiner) flushSource(source uint32) {
	for i := 0; i < j.used; {
		if j.order[i].source == source {
			j.emit(i)
		} else {
			i++
		}
	}
}

// flushComplete emits the complete runs of a source, up to the first incomplete one, whose rest may still arrive.
func (j *Joiner) flushComplete(source uint32) {
	for i := 0; i < j.used; {
		switch r := j.order[i]; {
		case r.source != source:
			i++
		case r.complete():
			j.emit(i)
		default:
			return
		}
	}
}

// emit passes the run at order[i] to the sink and frees it.
func (j *Joiner) emit(i int) {
	r := j.order[i]
	j.release()
	if j.plain {
		for k := range r.count {
			j.plainSegment(r.source, &r.head, r.same[segmentLen:r.lead], r.first+k, r.payload(k))
		}
	} else {
		j.parts[0] = r.assemble()
		j.sink.Packet(r.source, j.parts[:1])
	}
	j.used--
	copy(j.order[i:], j.order[i+1:j.used+1])
	j.order[j.used] = r
}

// plainSegment emits segment number index of a super-frame as a separate frame with complete checksums.
func (j *Joiner) plainSegment(source uint32, s *shape, head []byte, index int, payload []byte) {
	v := vnet{}
	v.put(j.room[:])
	b := append(j.room[:VnetLen], head...)[VnetLen:]
	s.rewrite(b, stretch{
		first: index, last: index == s.count-1, gsoSize: s.gsoSize, payload: len(payload),
	})
	l4 := b[s.l4:]
	csum := udpCsum
	if s.tcp {
		csum = tcpCsum
	}
	binary.BigEndian.PutUint16(l4[csum:], inetsum.NonZero(inetsum.Add(0, l4), payload))
	j.parts[0], j.parts[1] = j.room[:VnetLen+len(b)], payload
	j.sink.Packet(source, j.parts[:])
	j.parts = [2][]byte{}
}

// addFragment stores a fragment, and emits its packet if that is now complete.
func (j *Joiner) addFragment(source uint32, b []byte) Fault {
	packet, fault := j.pieces.add(source, b)
	if packet == nil {
		return fault
	}
	j.flushSource(source)
	j.release()
	var v vnet
	v.get(packet)
	frame := packet[VnetLen:]
	if v.gsoType == gsoNone {
		v.flags &= vnetNeedsCsum | vnetDataValid
		v.hdrLen, v.gsoSize = 0, 0
		return j.frame(source, &v, frame)
	}
	h, fault := checkSuper(frame, &v)
	if fault != FaultNone {
		return fault
	}
	if !j.plain {
		v.flags, v.hdrLen = vnetNeedsCsum, uint16(h.end)
		v.put(packet)
		j.parts[0] = packet
		j.sink.Packet(source, j.parts[:1])
		j.parts = [2][]byte{}
		return FaultNone
	}
	if h.end > maxHeaders {
		return FaultOffload
	}
	head, payload, size := frame[:h.end], frame[h.end:], int(v.gsoSize)
	s := shape{headers: h, gsoSize: size, count: (len(payload) + size - 1) / size}
	for i := range s.count {
		j.plainSegment(source, &s, head, i, payload[i*size:min((i+1)*size, len(payload))])
	}
	return FaultNone
}
