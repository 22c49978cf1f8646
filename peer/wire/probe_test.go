package wire

import (
	"net/netip"
	"testing"
)

func TestProbe(t *testing.T) {
	token := ProbeToken{1, 2, 3, 15: 16}
	q := AppendProbe(nil, token, 0)
	if len(q) != MinProbeLen || len(AppendProbe(nil, token, 1400)) != 1400 {
		t.Errorf("a question has %d bytes", len(q))
	}
	wantBytes(t, "question", q[:20], "05000000 01020300 00000000 00000000 00000010")
	from := netip.MustParseAddrPort("192.0.2.1:6783")
	a, ok := AppendProbeAnswer(nil, q, from)
	wantBytes(t, "answer", a, "05010000 01020300 00000000 00000000 00000010 00000000 00000000 0000ffff c0000201 1a7f")
	if got, at, valid := ParseProbeAnswer(a); !ok || !valid || got != token || at != from {
		t.Errorf("%v %v %v", got, at, valid)
	}
	for _, b := range [][]byte{nil, a, q[:MinProbeLen-1], append([]byte{4}, q[1:]...), append([]byte{5, 0, 1}, q[3:]...)} {
		if _, ok := AppendProbeAnswer(nil, b, from); ok { // answering an answer would loop forever
			t.Errorf("% x is answered", b)
		}
	}
	if _, _, ok := ParseProbeAnswer(q); ok {
		t.Error("a question is taken for an answer")
	}
}
