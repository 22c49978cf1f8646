package stack

import (
	"encoding/binary"
	"hash/maphash"
)

// FlowHash returns a hash that, for one seed, is equal for all frames of a flow in one direction. It covers addresses and ports for TCP and
// UDP without IP options or extension headers, and only addresses otherwise. It is safe for concurrent use.
func FlowHash(seed maphash.Seed, frame []byte) uint32 {
	key, _ := flowKey(frame)
	return uint32(maphash.Bytes(seed, key))
}

// flowKey returns the bytes that identify a frame's flow, and how many of them are IP addresses. The key is bytes 12 to 20 of an IPv4
// header (RFC 791) or bytes 8 to 40 of an IPv6 header (RFC 8200), followed by four bytes of ports if there are any. For other frames it is
// both MAC addresses. One VLAN tag (IEEE 802.1Q) is skipped.
func flowKey(frame []byte) (key []byte, addresses int) {
	const eth, tag = 14, 4
	if len(frame) < eth+tag+24 {
		return frame[:min(len(frame), 12)], 0
	}
	kind, ip := binary.BigEndian.Uint16(frame[12:]), frame[eth:]
	if kind == 0x8100 {
		kind, ip = binary.BigEndian.Uint16(ip[tag-2:]), ip[tag:]
	}
	switch {
	case kind == 0x0800:
		if ip[0] != 0x45 || binary.BigEndian.Uint16(ip[6:])&0x3fff != 0 || !hasPorts(ip[9]) {
			return ip[12:20], 8
		}
		return ip[12:24], 8
	case kind == 0x86dd && len(ip) >= 44:
		if !hasPorts(ip[6]) {
			return ip[8:40], 32
		}
		return ip[8:44], 32
	}
	return frame[:12], 0
}

func hasPorts(protocol byte) bool { return protocol == 6 || protocol == 17 }

// ConversationHash returns a hash that is equal for both directions of a flow. It is 0 for frames that are not IP.
func ConversationHash(frame []byte) (h uint32) {
	key, addresses := flowKey(frame)
	mix := func(w uint32) {
		w *= 0x9e3779b1
		h += (w ^ w>>15) * 0x85ebca6b // addition makes the hash symmetric
	}
	if addresses == 0 {
		return 0
	}
	for i := 0; i < addresses; i += 4 {
		mix(binary.BigEndian.Uint32(key[i:]))
	}
	for i := addresses; i < len(key); i += 2 {
		mix(uint32(binary.BigEndian.Uint16(key[i:])))
	}
	return h ^ h>>16
}
