package wire

import (
	"strings"
	"testing"
)

func TestGoldenNetwork(t *testing.T) {
	b, ok := AppendFrame(AppendNetwork(nil, 0x0abc), unhex(t, goldenRaw), 1000)
	if !ok {
		t.Fatal("does not fit")
	}
	wantBytes(t, "frame", b, "08 00 0abc 01 02 0011 0000 0000"+goldenRaw[25:])
	if b := AppendNetwork(nil, 0); len(b) != 0 {
		t.Errorf("the default network is named on the wire: %x", b)
	}

	c := NewCutter(3, 0x00ffffff)
	buf := append(make([]byte, Headroom), unhex(t, goldenTCP)...)
	if fault := c.StartIn(1, buf, 1000); fault != FaultNone {
		t.Fatal(fault)
	}
	b, _ = c.Next()
	wantBytes(t, "segment", b, "08 00 0001 02 01 0036 0002 0022 0010 0100 0000 0003"+goldenHead+"6162")

	buf = append(make([]byte, Headroom), unhex(t, goldenRaw)...)
	if fault := c.StartIn(1, buf, 24); fault != FaultNone {
		t.Fatal(fault)
	}
	b, _ = c.Next()
	wantBytes(t, "fragment", b, "08 00 0001 03 00001b 03000000 00000000"+strings.ReplaceAll(goldenRaw, " ", "")[:16])
}

// Equal segments from one peer in different networks are never joined, wherever they are decrypted to.
func TestNetworksAreNotJoined(t *testing.T) {
	in := func(network uint16) (out [][]byte) {
		c := NewCutter(0, 0)
		packet := traffic{proto: "tcp4", super: true, gsoSize: 100, payload: 500, seed: 1}.build()
		if fault := c.StartIn(network, append(make([]byte, Headroom), packet...), 400); fault != FaultNone {
			t.Fatal(fault)
		}
		for b, ok := c.Next(); ok; b, ok = c.Next() {
			out = append(out, append([]byte{}, b...))
		}
		return out
	}
	var got sources
	j := NewJoiner(&got, false)
	all, one, two := in(0), in(1), in(2)
	for _, step := range []struct {
		plaintext []byte
		joined    bool
	}{
		{one[0], false},
		{one[1], true},
		{two[2], false}, // begins a run of its own
		{one[2], false}, // continues, but not the last run
		{two[3], true},
		{all[4], false}, // whole at once
		{two[4], true},
		{one[3], true},
	} {
		plaintext, joined, err := j.Open(5, unsealed{}, sealed(step.plaintext))
		if joined != step.joined || err != nil {
			t.Fatalf("%x: joined %v, %v", step.plaintext[:8], joined, err)
		}
		if !joined {
			if _, fault := j.Add(5, plaintext); fault != FaultNone {
				t.Fatal(fault)
			}
		}
	}
	j.Flush()
	want := map[uint32]int{SourceIn(5, 1): 454, SourceIn(5, 2): 354, 5: 154} // 54 of headers
	for source, size := range want {
		if got[source] != size {
			t.Errorf("source %x: %d bytes, want %d", source, got[source], size)
		}
	}
	if len(got) != len(want) {
		t.Errorf("got %v", got)
	}
}

// sources is a sink that counts the bytes of frames.
type sources map[uint32]int

func (s *sources) Packet(source uint32, parts [][]byte) {
	if *s == nil {
		*s = sources{}
	}
	for _, p := range parts {
		(*s)[source] += len(p)
	}
	(*s)[source] -= VnetLen
}
