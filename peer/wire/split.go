package wire

import (
	"encoding/binary"

	"weave.example/weave/internal/util/inetsum"
)

// Split turns a packet into ordinary frames with complete checksums, for a receiver that knows no offloads. It cuts a TCP super-frame
// smaller than the kernel asked if its IP packets would exceed mtu bytes. Split overwrites the packet, and each frame is valid only until
// yield returns.
func Split(packet []byte, mtu int, yield func(frame []byte)) Fault {
	if len(packet) < minPacket {
		return FaultShort
	}
	frame := packet[VnetLen:]
	if !IsSuper(packet) {
		if !Complete(packet) {
			return FaultOffload
		}
		yield(frame)
		return FaultNone
	}
	var v vnet
	v.get(packet)
	h, fault := checkSuper(frame, &v)
	if fault != FaultNone || h.end > maxHeaders {
		return FaultOffload
	}
	step := int(v.gsoSize)
	if room := mtu - (h.end - h.ip); h.tcp && room >= minRecut {
		step = min(step, room)
	}
	var head [maxHeaders]byte
	copy(head[:], frame[:h.end])
	for i, at := 0, h.end; at < len(frame); i, at = i+1, at+step {
		end := min(at+step, len(frame))
		b := frame[at-h.end : end]
		copy(b, head[:h.end])
		h.rewrite(b, stretch{first: i, last: end == len(frame), gsoSize: step, payload: end - at})
		binary.BigEndian.PutUint16(b[h.l4+int(v.csumOffset):], inetsum.NonZero(0, b[h.l4:]))
		yield(b)
	}
	return FaultNone
}
