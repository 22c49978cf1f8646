package wire

import (
	"encoding/binary"

	"weave.example/weave/internal/util/inetsum"
)

// Sizes in bytes.
const (
	VnetLen     = 10                      // the virtio-net header in front of every frame
	EthernetLen = 14                      // destination, source, ethertype
	MaxFrame    = EthernetLen + 4 + 65535 // one VLAN tag and the largest IP packet
	MaxPacket   = VnetLen + MaxFrame      // the size of a packet buffer

	// FrameOverhead is the number of bytes that an untagged frame in a plaintext adds to its IP packet.
	FrameOverhead = frameLen + EthernetLen
	maxHeaders    = 512                   // headers repeated in each SEGMENT; longer ones travel as fragments
	minPacket     = VnetLen + EthernetLen // anything shorter is not a packet
	maxIP         = 65535                 // an IPv4 packet, or an IPv6 packet without its fixed header
	maxTags       = 2                     // VLAN tags that are skipped
	minRecut      = 64                    // below this payload, fragments are better than smaller TCP segments
)

// Values of the virtio-net header (linux/virtio_net.h, struct virtio_net_hdr; VIRTIO 1.2 section 5.1.6).
const (
	vnetNeedsCsum = 1 // flags: the checksum from csum_start on must be stored at csum_start+csum_offset
	vnetDataValid = 2 // flags: checksums have been verified

	gsoNone  = 0
	gsoTCPv4 = 1
	gsoTCPv6 = 4
	gsoUDP   = 5    // USO: datagrams of gso_size bytes, IPv4 or IPv6
	gsoECN   = 0x80 // added to a TCP type: only the first segment keeps CWR
)

// vnet is the virtio-net header of a packet. It is little endian on all supported platforms:
//
//	 0       1          2..3      4..5       6..7         8..9
//	+-------+----------+---------+----------+------------+-------------+
//	| flags | gso_type | hdr_len | gso_size | csum_start | csum_offset |
//	+-------+----------+---------+----------+------------+-------------+
//
// hdr_len is only a hint: the kernel sets it to the size of the linear part of its buffer.
type vnet struct {
	flags      uint8
	gsoType    uint8
	hdrLen     uint16
	gsoSize    uint16
	csumStart  uint16
	csumOffset uint16
}

// get reads the header; b holds at least VnetLen bytes.
func (v *vnet) get(b []byte) {
	_ = b[VnetLen-1]
	v.flags, v.gsoType = b[0], b[1]
	v.hdrLen = binary.LittleEndian.Uint16(b[2:])
	v.gsoSize = binary.LittleEndian.Uint16(b[4:])
	v.csumStart = binary.LittleEndian.Uint16(b[6:])
	v.csumOffset = binary.LittleEndian.Uint16(b[8:])
}

func (v *vnet) put(b []byte) {
	_ = b[VnetLen-1]
	b[0], b[1] = v.flags, v.gsoType
	binary.LittleEndian.PutUint16(b[2:], v.hdrLen)
	binary.LittleEndian.PutUint16(b[4:], v.gsoSize)
	binary.LittleEndian.PutUint16(b[6:], v.csumStart)
	binary.LittleEndian.PutUint16(b[8:], v.csumOffset)
}

// IsSuper reports whether a packet holds a super-frame, which only a Cutter can send.
func IsSuper(packet []byte) bool { return len(packet) >= VnetLen && packet[1] != gsoNone }

// Complete fills in a checksum that the packet's sender offloaded. It returns false if the packet is too short for the position that its
// header gives.
func Complete(packet []byte) bool {
	if len(packet) < VnetLen {
		return false
	}
	var v vnet
	v.get(packet)
	if v.flags&vnetNeedsCsum == 0 {
		return true
	}
	frame := packet[VnetLen:]
	start, at := int(v.csumStart), int(v.csumStart)+int(v.csumOffset)
	if at+2 > len(frame) {
		return false
	}
	binary.BigEndian.PutUint16(frame[at:], inetsum.NonZero(0, frame[start:]))
	v.flags, v.csumStart, v.csumOffset = 0, 0, 0
	v.put(packet)
	return true
}

// SegmentLen returns the payload size of a super-frame's segments in bytes, or 0 for other packets.
func SegmentLen(packet []byte) int {
	if !IsSuper(packet) {
		return 0
	}
	return int(binary.LittleEndian.Uint16(packet[4:]))
}

// RecordLen returns the size of the FRAME record for a packet that is not a super-frame.
func RecordLen(packet []byte) int { return len(packet) - VnetLen + frameLen }

// AppendFrame appends a packet to the bundle dst, which may grow to limit bytes. It returns dst unchanged and false if the packet does not
// fit, is a super-frame or is invalid; Cutter.Start handles those cases. It allocates only if the capacity of dst is below limit.
func AppendFrame(dst, packet []byte, limit int) ([]byte, bool) {
	if len(dst)+RecordLen(packet) > limit {
		return dst, false
	}
	var head [frameLen]byte
	if putFrame(head[:], packet) != FaultNone {
		return dst, false
	}
	dst = append(dst, head[:]...)
	dst = append(dst, packet[VnetLen:]...)
	return dst, true
}

// putFrame writes the FRAME record header for a packet that is not a super-frame.
func putFrame(head, packet []byte) Fault {
	if len(packet) < minPacket {
		return FaultShort
	}
	var v vnet
	v.get(packet)
	frame := packet[VnetLen:]
	switch {
	case len(frame) > 0xffff:
		return FaultLong
	case v.gsoType != gsoNone:
		return FaultOffload
	}
	head[0], head[1] = byte(KindFrame), 0
	binary.BigEndian.PutUint16(head[2:], uint16(len(frame)))
	if v.flags&vnetDataValid != 0 {
		head[1] |= frameCsumValid
	}
	if v.flags&vnetNeedsCsum == 0 {
		binary.BigEndian.PutUint32(head[4:], 0)
		return FaultNone
	}
	if !csumFits(v.csumStart, v.csumOffset, len(frame)) {
		return FaultOffload
	}
	head[1] |= frameNeedsCsum
	binary.BigEndian.PutUint16(head[4:], v.csumStart)
	binary.BigEndian.PutUint16(head[6:], v.csumOffset)
	return FaultNone
}

// csumFits reports whether an offloaded checksum lies after the Ethernet header and inside the frame.
func csumFits(start, offset uint16, frame int) bool {
	return int(start) >= EthernetLen && int(start)+int(offset)+2 <= frame
}
