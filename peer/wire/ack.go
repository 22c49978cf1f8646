package wire

import "encoding/binary"

const (
	tcpAckAt, tcpUrgent = 8, 18 // offsets in the TCP header (RFC 9293)
	tcpACK              = 0x10
	// tcpStamps starts TCP options that hold only timestamps: two NOPs, kind 8, length 10 (RFC 7323, appendix A).
	tcpStamps    = 0x0101080a
	tcpStampsLen = 12
	maxAck       = EthernetLen + 40 + 20 + tcpStampsLen // the longest frame that isAck accepts, in bytes
)

// acknowledgement holds back the latest frame if it is a pure TCP ACK. If the next frame of the batch acknowledges more of the same stream,
// the held one is dropped (RFC 3449, section 5.2.1). A bulk transfer produces thousands of ACKs a second, and each costs a write and a pass
// through the container's stack.
type acknowledgement struct {
	source uint32
	v      vnet
	size   int // 0: no frame is held
	bytes  [maxAck]byte
}

func (a *acknowledgement) frame() []byte { return a.bytes[:a.size] }

// tcpOf returns the offset of the TCP header in a frame, or 0 unless the frame is simple: no VLAN tags, IP options, extension headers,
// fragmentation or padding.
func tcpOf(frame []byte) int {
	if len(frame) < EthernetLen+40 {
		return 0
	}
	ip := frame[EthernetLen:]
	switch binary.BigEndian.Uint16(frame[12:]) {
	case etherIPv4:
		if ip[0] == 0x45 && ip[9] == protoTCP && binary.BigEndian.Uint16(ip[6:])&0x3fff == 0 && int(binary.BigEndian.Uint16(ip[2:])) == len(ip) {
			return EthernetLen + 20
		}
	case etherIPv6:
		if ip[0]>>4 == 6 && ip[6] == protoTCP && int(binary.BigEndian.Uint16(ip[4:])) == len(ip)-40 {
			return EthernetLen + 40
		}
	}
	return 0
}

// isAck reports whether a frame is a pure TCP ACK: no payload, no flag but ACK, and no option but timestamps. That excludes selective
// acknowledgements and ECN echoes.
func isAck(frame []byte) bool {
	if len(frame) > maxAck {
		return false
	}
	at := tcpOf(frame)
	if at == 0 || len(frame) < at+20 {
		return false
	}
	h := frame[at:]
	if int(h[tcpDataOffset]) != len(h)<<2 || h[tcpFlags] != tcpACK {
		return false
	}
	return len(h) == 20 || len(h) == 20+tcpStampsLen && binary.BigEndian.Uint32(h[20:]) == tcpStamps
}

// outdates reports whether the pure ACK next supersedes a: it is of the same stream and acknowledges more. Duplicate ACKs never supersede
// each other, because the sender counts them (RFC 5681).
func (a *acknowledgement) outdates(source uint32, next []byte) bool {
	last := a.frame()
	if a.source != source || len(last) != len(next) {
		return false
	}
	at := tcpOf(next)
	x, y := last[at:], next[at:]
	return sameAddresses(last[:at], next[:at]) &&
		string(x[:tcpAckAt]) == string(y[:tcpAckAt]) && string(x[tcpUrgent:20]) == string(y[tcpUrgent:20]) &&
		int32(binary.BigEndian.Uint32(y[tcpAckAt:])-binary.BigEndian.Uint32(x[tcpAckAt:])) > 0
}

// sameAddresses reports whether two Ethernet and IP headers of the same length are equal, apart from the IPv4 identification and checksum.
func sameAddresses(x, y []byte) bool {
	const ip = EthernetLen
	if string(x[:ip+4]) != string(y[:ip+4]) {
		return false
	}
	if len(x) > ip+20 { // IPv6
		return string(x[ip+4:]) == string(y[ip+4:])
	}
	return string(x[ip+6:ip+10]) == string(y[ip+6:ip+10]) && string(x[ip+12:]) == string(y[ip+12:])
}

// keep holds back a pure ACK, replacing a held one that it supersedes. It reports whether the frame was such an ACK.
func (j *Joiner) keep(source uint32, v *vnet, frame []byte) bool {
	if !isAck(frame) {
		return false
	}
	if j.ack.size > 0 && j.ack.outdates(source, frame) {
		j.outdated++
	} else {
		j.release()
	}
	j.ack.source, j.ack.v = source, *v
	j.ack.size = copy(j.ack.bytes[:], frame)
	return true
}

// release delivers the held ACK, if any.
func (j *Joiner) release() {
	if j.ack.size > 0 {
		n := j.ack.size
		j.ack.size = 0
		j.give(j.ack.source, &j.ack.v, j.ack.bytes[:n])
	}
}

// Outdated returns the number of TCP ACKs that were dropped because a later one in their batch superseded them.
func (j *Joiner) Outdated() uint64 { return j.outdated }
