package stack

import (
	"hash/maphash"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// Frames of one flow share a hash, and every field of the flow key changes it.
func TestFlowHash(t *testing.T) {
	seed := maphash.MakeSeed()
	v4 := func(src, dst, ports byte, more ...func([]byte)) []byte {
		f := make([]byte, 100)
		f[12], f[13], f[14], f[23] = 8, 0, 0x45, 6
		f[29], f[33], f[35] = src, dst, ports
		for _, m := range more {
			m(f)
		}
		return f
	}
	fragment := func(f []byte) { f[21] = 8 }
	v6 := func(src, dst, ports byte) []byte {
		f := make([]byte, 100)
		f[12], f[13], f[14], f[20] = 0x86, 0xdd, 0x60, 17
		f[37], f[53], f[55] = src, dst, ports
		return f
	}
	tagged := func(f []byte) []byte { return slices.Insert(f, 12, 0x81, 0, 0, 7) }
	for _, c := range []struct {
		name string
		a, b []byte
		same bool
	}{
		{"payload", v4(1, 2, 3), v4(1, 2, 3, func(f []byte) { f[90] = 9; f[19] = 7 }), true},
		{"ports", v4(1, 2, 3), v4(1, 2, 4), false},
		{"addresses", v4(1, 2, 3), v4(1, 9, 3), false},
		{"fragments have no ports", v4(1, 2, 3, fragment), v4(1, 2, 4, fragment), true},
		{"ping", v4(1, 2, 3, func(f []byte) { f[23] = 1 }), v4(1, 2, 4, func(f []byte) { f[23] = 1 }), true},
		{"v6 ports", v6(1, 2, 3), v6(1, 2, 4), false},
		{"v6", v6(1, 2, 3), v6(1, 2, 3), true},
		{"in a VLAN", tagged(v4(1, 2, 3)), v4(1, 2, 3), true},
		{"v6 in a VLAN", tagged(v6(1, 2, 3)), tagged(v6(1, 2, 4)), false},
	} {
		if got := FlowHash(seed, c.a) == FlowHash(seed, c.b); got != c.same {
			t.Errorf("%s: same hash %v, want %v", c.name, got, c.same)
		}
		if got := ConversationHash(c.a) == ConversationHash(c.b); got != c.same {
			t.Errorf("%s: same conversation %v, want %v", c.name, got, c.same)
		}
	}
	answer := func(f []byte, addresses, length int) []byte {
		f = slices.Clone(f)
		from, to := f[addresses:addresses+length], f[addresses+length:addresses+2*length]
		for i := range from {
			from[i], to[i] = to[i], from[i]
		}
		ports := f[addresses+2*length:]
		ports[0], ports[1], ports[2], ports[3] = ports[2], ports[3], ports[0], ports[1]
		return f
	}
	for _, c := range [][2][]byte{{v4(1, 2, 3), answer(v4(1, 2, 3), 26, 4)}, {v6(1, 2, 3), answer(v6(1, 2, 3), 22, 16)}} {
		if ConversationHash(c[0]) != ConversationHash(c[1]) || FlowHash(seed, c[0]) == FlowHash(seed, c[1]) {
			t.Errorf("%x has an answer of another conversation, or of the same flow", c[0])
		}
	}
}

func TestFlowHashTakesAnything(t *testing.T) {
	seed := maphash.MakeSeed()
	rapid.Check(t, func(t *rapid.T) {
		frame := rapid.SliceOfN(rapid.Byte(), 0, 80).Draw(t, "frame")
		FlowHash(seed, frame)
		ConversationHash(frame)
	})
}
