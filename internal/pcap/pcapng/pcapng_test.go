package pcapng

import (
	"encoding/hex"
	"net/netip"
	"strings"
	"testing"
	"time"
)

func TestGoldenBlocks(t *testing.T) {
	at := time.Unix(0, 0x0102030405060708)
	for _, c := range []struct {
		block Block
		want  string
	}{
		{Section{"w"}, "0a0d0d0a 28000000 4d3c2b1a 01000000 ffffffffffffffff 04000100 77000000 00000000 28000000"},
		{
			Interface{Name: "a\x00\xff", Filter: "ip", Snaplen: 96},
			"01000000 30000000 01000000 60000000 02000300 613f3f00 09000100 09000000 0b000300 00697000 00000000 30000000",
		},
		{
			Packet{Interface: 2, Time: at, Data: []byte{1, 2, 3, 4, 5}, Length: 60, Outbound: true, Comment: "a>b"},
			"06000000 3c000000 02000000 04030201 08070605 05000000 3c000000 0102030405000000 01000300 613e6200 02000400 02000000 00000000 3c000000",
		},
		{Name{netip.MustParseAddr("10.32.0.1"), "web"}, "04000000 1c000000 01000800 0a200001 77656200 00000000 1c000000"},
		{
			Statistics{Interface: 1, Time: at, Delivered: 3, Dropped: 2},
			"05000000 40000000 01000000 04030201 08070605 04000800 0500000000000000 05000800 0200000000000000 08000800 0300000000000000 00000000 40000000",
		},
	} {
		if got, want := hex.EncodeToString(c.block.Append([]byte{0xee})), "ee"+strings.ReplaceAll(c.want, " ", ""); got != want {
			t.Errorf("%T:\n got %s\nwant %s", c.block, got, want)
		}
	}
}

func TestLongTextIsCut(t *testing.T) {
	if n := len(Packet{Comment: strings.Repeat("x", 70000)}.Append(nil)); n > maxText+64 {
		t.Errorf("the block has %d bytes", n)
	}
}
