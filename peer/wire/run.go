package wire

import "bytes"

// shape is what all segments of one super-frame have in common.
type shape struct {
	headers
	gsoType uint8
	gsoSize int // bytes
	count   int // segments
}

// fits reports whether payload is a valid payload size for segment number index.
func (s *shape) fits(index, payload int) bool {
	if index == s.count-1 {
		return payload > 0 && payload <= s.gsoSize && index*s.gsoSize+payload <= s.maxPayload()
	}
	return payload == s.gsoSize
}

// run is a stretch of consecutive segments of one super-frame. Its buffer has the layout of the final packet:
//
//	 0            6           16            lead           end
//	+------------+-----------+-------------+--------------+
//	| unused     | virtio    | headers     | payload  ... | buf
//	+------------+-----------+-------------+--------------+
//
// Until assemble is called, the first sixteen bytes are those of the first SEGMENT.
type run struct {
	source uint32
	first  int // index of the first segment
	count  int // segments so far
	head   shape
	csum   uint16                        // offset of the checksum from headers.l4
	lead   int                           // offset of the payload in a SEGMENT
	same   [segmentLen + maxHeaders]byte // the first lead bytes of the first segment
	buf    []byte                        // allocated on first use, and reused
	end    int
}

// runBuffer fits the longest super-frame that checkSegment accepts, plus a SEGMENT header.
const runBuffer = segmentLen + EthernetLen + 4*maxTags + 40 + maxIP

// checkSegment parses and validates a SEGMENT of at least segmentLen bytes that does not continue a run.
func checkSegment(b []byte) (s segment, h shape, fault Fault) {
	s.get(b)
	if int(s.hdrLen) > maxHeaders || s.index >= s.count || s.gsoSize == 0 {
		return s, h, FaultSegment
	}
	if len(b) < segmentLen+int(s.hdrLen) {
		return s, h, FaultShort
	}
	head := b[segmentLen : segmentLen+int(s.hdrLen)]
	p, ok := parseHeaders(head, s.gsoType, s.csumStart, s.csumOffset)
	if !ok || p.end != len(head) || p.ipLength(head) < p.end-p.ip {
		return s, h, FaultOffload
	}
	h = shape{headers: p, gsoType: s.gsoType, gsoSize: int(s.gsoSize), count: int(s.count)}
	if (h.count-1)*h.gsoSize >= h.maxPayload() || !h.fits(int(s.index), len(b)-segmentLen-len(head)) {
		return s, h, FaultSegment
	}
	return s, h, FaultNone
}

// begin starts the run with a segment that passed checkSegment.
func (r *run) begin(source uint32, s *segment, h shape, b []byte) {
	if r.buf == nil {
		r.buf = make([]byte, runBuffer)
	}
	r.source, r.first, r.count = source, int(s.index), 1
	r.head, r.csum, r.lead = h, s.csumOffset, segmentLen+h.end
	copy(r.same[:], b[:r.lead])
	r.end = copy(r.buf, b)
}

// add appends the payload of a segment that continues the run.
func (r *run) add(b []byte) {
	copy(r.buf[r.end:], b[r.lead:])
	r.extend(len(b))
}

// extend accounts for a SEGMENT of size bytes whose payload is already at the end of the buffer.
func (r *run) extend(size int) {
	r.end += size - r.lead
	r.count++
}

// size returns the bytes of payload so far.
func (r *run) size() int { return r.end - r.lead }

// payload returns the payload of the run's segment i.
func (r *run) payload(i int) []byte {
	from := r.lead + i*r.head.gsoSize
	return r.buf[from:min(from+r.head.gsoSize, r.end)]
}

// complete reports whether the super-frame's last segment has arrived.
func (r *run) complete() bool { return r.first+r.count == r.head.count }

// expects reports whether a plaintext of size bytes from source could be the run's next segment.
func (r *run) expects(source uint32, size int) bool {
	return r.source == source && !r.complete() && size > r.lead && r.head.fits(r.first+r.count, size-r.lead)
}

// continues reports whether b is the run's next segment.
func (r *run) continues(source uint32, b []byte) bool {
	return r.expects(source, len(b)) && r.matches(b)
}

// matches reports whether b, which has the expected length, is the run's next segment. The first segment's headers were validated, so
// comparing the bytes is enough.
func (r *run) matches(b []byte) bool {
	n := r.lead
	return int(getIndex(b)) == r.first+r.count && bytes.Equal(b[:12], r.same[:12]) && bytes.Equal(b[14:n], r.same[14:n])
}

// assemble finalises the headers and returns the run as a packet.
func (r *run) assemble() []byte {
	h, packet := &r.head, r.buf[segmentLen-VnetLen:r.end]
	v := vnet{flags: vnetNeedsCsum, csumStart: uint16(h.l4), csumOffset: r.csum}
	if r.size() > h.gsoSize {
		v.gsoType, v.hdrLen, v.gsoSize = h.gsoType, uint16(h.end), uint16(h.gsoSize)
		if r.first != 0 {
			v.gsoType &^= gsoECN
		}
	}
	v.put(packet)
	h.rewrite(packet[VnetLen:], stretch{
		first: r.first, last: r.complete(), gsoSize: h.gsoSize, payload: r.size(),
	})
	return packet
}
