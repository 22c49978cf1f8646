package stack

import (
	"encoding/hex"
	"net/netip"
	"strings"
	"testing"
)

func TestResolutionBytes(t *testing.T) {
	own, other := MAC{2, 0, 0, 0, 0, 1}, MAC{2, 0, 0, 0, 0, 2}
	for _, c := range []struct {
		answer         bool
		sender, target string
		want           string
	}{
		{false, "10.0.0.1", "10.0.0.2", "ffffffffffff 020000000001 0806 0001 0800 06 04 0001 020000000001 0a000001 000000000000 0a000002"},
		{true, "10.0.0.1", "10.0.0.2", "020000000002 020000000001 0806 0001 0800 06 04 0002 020000000001 0a000001 020000000002 0a000002"},
		{false, "fd00::1", "fd00::a:2", "3333ff0a0002 020000000001 86dd 60000000 0020 3a ff fd000000000000000000000000000001 ff0200000000000000000001ff0a0002" +
			"87 00 7d83 00000000 fd0000000000000000000000000a0002 0101 020000000001"},
		{true, "fd00::1", "fd00::a:2", "020000000002 020000000001 86dd 60000000 0020 3a ff fd000000000000000000000000000001 fd0000000000000000000000000a0002" +
			"88 00 1c92 60000000 fd000000000000000000000000000001 0201 020000000001"},
	} {
		r := Resolution{Answer: c.answer, MAC: own, Sender: netip.MustParseAddr(c.sender), Target: netip.MustParseAddr(c.target)}
		frame := r.Append(nil, other)
		if got, want := hex.EncodeToString(frame), strings.ReplaceAll(c.want, " ", ""); got != want {
			t.Errorf("%+v:\n got %s\nwant %s", r, got, want)
		}
		if got, ok := ParseResolution(frame); !ok || got != r {
			t.Errorf("%+v was parsed as %+v, %v", r, got, ok)
		}
		if r.Sender.Is6() {
			frame[HeaderLen+7]-- // it has passed a router
			if _, ok := ParseResolution(frame); ok {
				t.Errorf("%+v was accepted with a lower hop limit", r)
			}
		}
	}
}

func FuzzResolution(f *testing.F) {
	for _, a := range []string{"10.0.0.1", "fd00::1"} {
		f.Add(Resolution{MAC: MAC{2}, Sender: netip.MustParseAddr(a), Target: netip.MustParseAddr(a).Next()}.Append(nil, MAC{}))
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		if r, ok := ParseResolution(frame); ok {
			if again, _ := ParseResolution(r.Append(nil, MAC{2})); again != r {
				t.Errorf("%+v became %+v", r, again)
			}
		}
	})
}
