package gateway

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"weave.example/weave/internal/util/inetsum"
)

// build returns an IP packet whose checksums are computed from scratch. An IPv6 packet has a header with destination options.
func build(src, dst netip.Addr, proto uint8, body []byte) []byte {
	body = slices.Clone(body)
	field := body[map[uint8]int{protoTCP: 16, protoUDP: 6, protoICMP: 2, protoICMPv6: 2}[proto]:][:2]
	pseudo := slices.Concat(src.AsSlice(), dst.AsSlice(), []byte{0, proto, byte(len(body) >> 8), byte(len(body))})
	if clear(field); proto == protoICMP {
		pseudo = nil
	}
	check := inetsum.Checksum(0, append(pseudo, body...))
	if check == 0 && proto == protoUDP {
		check = 0xffff
	}
	if binary.BigEndian.PutUint16(field, check); src.Is6() {
		size := 8 + len(body)
		return slices.Concat([]byte{0x60, 0, 0, 0, byte(size >> 8), byte(size), protoOptions, 64}, src.AsSlice(), dst.AsSlice(), []byte{proto, 0, 1, 4, 0, 0, 0, 0}, body)
	}
	size := 20 + len(body)
	ip := slices.Concat([]byte{0x45, 0, byte(size >> 8), byte(size), 0, 0, 0, 0, 64, proto, 0, 0}, src.AsSlice(), dst.AsSlice())
	binary.BigEndian.PutUint16(ip[10:], inetsum.Checksum(0, ip))
	return append(ip, body...)
}

// A translated packet equals the one that its sender would have built with the other address. So does an error about it.
func TestTranslate(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		size, icmp, unreachable := 4, uint8(protoICMP), byte(3)
		if rapid.Bool().Draw(t, "IPv6") {
			size, icmp, unreachable = 16, protoICMPv6, 1
		}
		address := rapid.Map(rapid.SliceOfN(rapid.Byte(), size, size), func(b []byte) netip.Addr {
			a, _ := netip.AddrFromSlice(b)
			return a
		})
		own, seat, far := address.Draw(t, "own"), address.Draw(t, "seat"), address.Draw(t, "far")
		proto, body := rapid.SampledFrom([]uint8{protoTCP, protoUDP, icmp}).Draw(t, "protocol"), rapid.SliceOfN(rapid.Byte(), 20, 61).Draw(t, "body")
		body[0] |= 128 // no error
		got, want := build(own, far, proto, body), build(seat, far, proto, body)
		if translate(got, source, seat, false); !bytes.Equal(got, want) {
			t.Fatalf("got  % x\nwant % x", got, want)
		}
		quoted := len(want) - rapid.IntRange(0, len(body)-20).Draw(t, "cut")
		about := func(to netip.Addr) []byte {
			return build(far, to, icmp, append([]byte{unreachable, 7: 0}, build(to, far, proto, body)[:quoted]...))
		}
		got, want = about(seat), about(own)
		if translate(got, destination, own, false); !bytes.Equal(got, want) {
			t.Fatalf("error: got  % x\nwant % x", got, want)
		}
	})
}

func FuzzTranslate(f *testing.F) {
	four, six := netip.MustParseAddr("10.9.1.1"), netip.MustParseAddr("fd09::1")
	f.Add(build(four, four, protoICMP, append([]byte{3, 7: 0}, udp("10.9.1.1", "10.9.1.9", 28)...)))
	f.Add(build(six, six, protoICMPv6, append([]byte{1, 7: 0}, udp("fd09::1", "fd09::9", 48)...)))
	f.Fuzz(func(_ *testing.T, ip []byte) {
		translate(ip, source, four, false)
		translate(ip, destination, six, true)
	})
}
