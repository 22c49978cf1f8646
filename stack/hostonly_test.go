package stack

import (
	"net/netip"
	"testing"
)

// arpAbout builds an ARP request from sender for target.
func arpAbout(sender, target string) []byte {
	b := []byte{0, 1, 8, 0, 6, 4, 0, 1, 2, 0, 0, 0, 0, 1}
	b = append(b, netip.MustParseAddr(sender).AsSlice()...)
	b = append(b, make([]byte, 6)...)
	return append(b, netip.MustParseAddr(target).AsSlice()...)
}

// ip4 is the header of a packet.
func ip4(src, dst string) []byte {
	b := append(make([]byte, 12), netip.MustParseAddr(src).AsSlice()...)
	return append(b, netip.MustParseAddr(dst).AsSlice()...)
}

// Frames that involve a host-only address stay on local ports. Other frames are not affected.
func TestHostOnly(t *testing.T) {
	const service, container, beside = "169.254.64.53", "10.32.0.1", "169.254.128.0"
	s := trio(Config{})
	s.HostOnly(netip.MustParsePrefix("169.254.64.0/18"))
	everybody := MAC{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	for p := 1; p <= 4; p++ {
		tell(t, s, 1, frameOf(everybody, number(p), 0x88b5), Port(p))
	}
	for _, f := range []struct {
		name      string
		etherType uint16
		payload   []byte
		stays     bool
	}{
		{"a question for it", EtherTypeARP, arpAbout(container, service), true},
		{"a question by it", EtherTypeARP, arpAbout(service, container), true},
		{"a packet to it", EtherTypeIPv4, ip4(container, "169.254.127.255"), true},
		{"a packet from it", EtherTypeIPv4, ip4(service, container), true},
		{"a question for another address", EtherTypeARP, arpAbout(container, beside), false},
		{"a packet to another address", EtherTypeIPv4, ip4(container, "169.254.63.255"), false},
		{"a short question", EtherTypeARP, arpAbout(container, service)[:27], false},
		{"a short packet", EtherTypeIPv4, ip4(container, service)[:19], false},
		{"another protocol", EtherTypeIPv6, arpAbout(container, service), false},
	} {
		for _, tags := range []int{0, 1, 2} {
			for in := Port(1); in <= 4; in++ {
				for _, dst := range []MAC{everybody, number(99), number(1), number(3)} {
					frame := frameOf(dst, number(int(in)), f.etherType, f.payload...)
					for range tags {
						frame = tagged(frame, EtherTypeVLAN, 7)
					}
					v := tell(t, s, 1, frame, in)
					if f.stays != (v.HostOnly || v.Reason == DropHostOnly) {
						t.Errorf("%s from port %d with %d tags: %+v", f.name, in, tags, v)
					}
					if !f.stays {
						continue
					}
					if in >= 3 {
						want(t, f.name+" from a peer", v)
					} else {
						want(t, f.name, v, 3-in)
					}
				}
			}
		}
	}
	plain := trio(Config{})
	want(t, "without such addresses", tell(t, plain, 1, frameOf(everybody, number(1), EtherTypeARP, arpAbout(container, "0.0.0.0")...), 1), 2, 3, 4)
}
