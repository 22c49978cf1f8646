package wire

import (
	"encoding/binary"

	"weave.example/weave/internal/util/inetsum"
)

// The IPv4 length field limits a super-frame to 64 KB, and in a bulk transfer the next super-frame is often in the same batch. Linux
// accepts longer TCP packets from a device if their length field is zero ("BIG TCP", since Linux 6.3: iph_totlen in include/linux/ip.h). If
// the receiver supports that, consecutive super-frames go to the sink as one such packet, called a chain. Each super-frame after the first
// then saves a write, a pass through the bridge and the container's stack, and an ACK.

const (
	// maxChain is the maximum number of super-frames in a chain. Linux accepts no longer packets (GSO_MAX_SIZE in
	// include/linux/netdevice.h, 8 · 65,535 bytes).
	maxChain = 7
	// LongestPacket is the maximum size in bytes of a chain passed to the sink.
	LongestPacket = VnetLen + MaxFrame + (maxChain-1)*maxIP
)

// Chain enables joining consecutive super-frames of TCP over IPv4 into packets longer than 64 KB. takes reports whether the receiver of a
// frame accepts such packets; it is given at least the frame's headers and must not call the Joiner. Chain must be called before the first
// batch.
func (j *Joiner) Chain(takes func(network uint16, frame []byte) bool) {
	if !j.plain {
		j.takes = takes
	}
}

// mayChain reports whether a complete run should be kept pending, because the next super-frame could extend it.
func (j *Joiner) mayChain(r *run) bool {
	h := &r.head
	return j.takes != nil && h.gsoType == gsoTCPv4 && h.ip == EthernetLen && r.chained+1 < maxChain &&
		r.size()%h.gsoSize == 0 && r.buf[segmentLen+h.l4+tcpFlags]&^tcpPSH == tcpACK && j.takes(uint16(r.source>>16), r.buf[segmentLen:r.lead])
}

// follows reports whether b, the first segment of a super-frame, continues the stream of an awaiting run, so that both form one longer
// super-frame. The headers must be equal except for the counting fields and PSH. The last segment gets PSH if any segment had it.
func (r *run) follows(s *segment, h *shape, b []byte) bool {
	if !r.awaiting || s.index != 0 || h.gsoType != gsoTCPv4 || h.headers != r.head.headers || h.gsoSize != r.head.gsoSize {
		return false
	}
	x, y := r.buf[segmentLen:r.lead], b[segmentLen:r.lead]
	return h.sameStream(x, y) && binary.BigEndian.Uint16(x[h.ip+4:])+uint16(r.segments()) == binary.BigEndian.Uint16(y[h.ip+4:]) &&
		binary.BigEndian.Uint32(x[h.l4+tcpSeq:])+uint32(r.segments()*h.gsoSize) == binary.BigEndian.Uint32(y[h.l4+tcpSeq:])
}

// segments returns the number of segments from the start of the run's first super-frame to the end of the run.
func (r *run) segments() int { return r.origin + r.size()/r.head.gsoSize }

// sameStream reports whether the headers of two super-frames with the same layout are equal, apart from lengths, IPv4 identification and
// checksum, TCP sequence number and PSH. The partial checksums may differ only by the lengths.
func (h *headers) sameStream(x, y []byte) bool {
	if string(x[:h.ip+2]) != string(y[:h.ip+2]) || string(x[h.ip+6:h.ip+10]) != string(y[h.ip+6:h.ip+10]) ||
		string(x[h.ip+12:h.l4+tcpSeq]) != string(y[h.ip+12:h.l4+tcpSeq]) {
		return false
	}
	u, v := x[h.l4:], y[h.l4:]
	if string(u[tcpAckAt:tcpFlags]) != string(v[tcpAckAt:tcpFlags]) || u[tcpFlags]|tcpPSH != v[tcpFlags]|tcpPSH ||
		string(u[tcpFlags+1:tcpCsum]) != string(v[tcpFlags+1:tcpCsum]) || string(u[tcpUrgent:]) != string(v[tcpUrgent:]) {
		return false
	}
	partial := func(l4 []byte, length int) uint16 {
		return inetsum.Fold(uint64(binary.BigEndian.Uint16(l4[tcpCsum:])) + uint64(^uint16(length)))
	}
	return partial(u, h.ipLength(x)) == partial(v, h.ipLength(y))
}

// chain appends the first segment of the next super-frame.
func (r *run) chain(h shape, b []byte) {
	if len(r.buf) < chainBuffer {
		long := make([]byte, chainBuffer)
		copy(long, r.buf[:r.end])
		r.buf = long
	}
	r.head, r.first, r.count, r.awaiting = h, 0, 0, false
	r.chained++
	copy(r.same[:], b[:r.lead])
	r.buf[segmentLen+h.l4+tcpFlags] |= b[segmentLen+h.l4+tcpFlags]
	r.add(b)
}
