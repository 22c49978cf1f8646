package runtime

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"weave.example/weave/internal/util/inetsum"
)

// Announcement returns the Ethernet frame with which an interface claims addr. For IPv4 it is an ARP announcement (RFC 5227, section 1.1).
// For IPv6 it is an unsolicited neighbour advertisement with the override flag (RFC 4861, sections 4.4 and 7.2.6). Neighbours update their
// caches, and switches learn the port.
func Announcement(mac MAC, addr netip.Addr) []byte {
	if addr.Is4() {
		return arpAnnouncement(mac, addr.As4())
	}
	return neighbourAdvertisement(mac, addr.As16())
}

// arpAnnouncement returns this frame:
//
//	 0            6     12     14      16      18   19   20   22           28     32       38     42
//	+------------+------+------+-------+-------+----+----+----+------------+------+--------+------+
//	|ff:…:ff     | mac  | 0806 | hw 1  | 0800  | 6  | 4  | 1  | mac        | addr | zero   | addr |
//	+------------+------+------+-------+-------+----+----+----+------------+------+--------+------+
func arpAnnouncement(mac MAC, addr [4]byte) []byte {
	broadcast, unknown := MAC{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}, MAC{}
	request := []byte{0x08, 0x06, 0, 1, 0x08, 0, 6, 4, 0, 1}
	return slices.Concat(broadcast[:], mac[:], request, mac[:], addr[:], unknown[:], addr[:])
}

// neighbourAdvertisement returns this frame:
//
//	Ethernet to 33:33:00:00:00:01 | IPv6, hop limit 255, addr to ff02::1 |
//	type 136, code 0, checksum, flags (override), target addr | option 2 (target link-layer address), length 1, mac
func neighbourAdvertisement(mac MAC, addr [16]byte) []byte {
	allNodes := [16]byte{0: 0xff, 1: 0x02, 15: 0x01}
	icmp := slices.Concat([]byte{136, 0, 0, 0, 0x20, 0, 0, 0}, addr[:], []byte{2, 1}, mac[:])
	binary.BigEndian.PutUint16(icmp[2:], icmpv6Sum(addr, allNodes, icmp))
	ethernet := slices.Concat([]byte{0x33, 0x33, 0, 0, 0, 1}, mac[:], []byte{0x86, 0xdd})
	ip := slices.Concat([]byte{0x60, 0, 0, 0, 0, byte(len(icmp)), 58, 255}, addr[:], allNodes[:])
	return slices.Concat(ethernet, ip, icmp)
}

// icmpv6Sum returns the checksum of the pseudo-header and the message (RFC 8200, section 8.1).
func icmpv6Sum(src, dst [16]byte, msg []byte) uint16 {
	return inetsum.Checksum(uint64(len(msg))+58, slices.Concat(src[:], dst[:], msg))
}

// LinkLocal returns the IPv6 link-local address that is derived from a MAC address (RFC 4291, appendix A).
func LinkLocal(m MAC) netip.Addr {
	return netip.AddrFrom16([16]byte{0: 0xfe, 1: 0x80, 8: m[0] ^ 2, 9: m[1], 10: m[2], 11: 0xff, 12: 0xfe, 13: m[3], 14: m[4], 15: m[5]})
}
