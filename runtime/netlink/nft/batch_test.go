package nft

import (
	"bytes"
	"errors"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/nstest"
	"weave.example/weave/runtime/netlink/netns"
)

// Elements of any size are spread over messages. A batch that cannot be split names the limit that it exceeds.
func TestBatchLimits(t *testing.T) {
	defer func(was int) { BufferSize = was }(BufferSize)
	BufferSize = 212992 // the usual net.core.wmem_max
	ns, err := netns.Open(nstest.New(t, nil))
	if err != nil {
		t.Fatal(err)
	}
	defer ns.Close()
	large, chain := Table{FamilyBridge, "large"}, strings.Repeat("c", 60)
	table := func(n int) *Batch {
		b := large.Batch()
		b.AddTable()
		b.AddChain(chain)
		b.AddSet(Set{Name: "marks", KeyType: TypeMark, KeyLen: 4, Flags: unix.NFT_SET_MAP})
		var list []Element
		for i := range n {
			list = append(list, Element{Key: Native32(uint32(i)), Chain: chain})
		}
		b.AddElements("marks", list...)
		return b
	}
	if err := Commit(ns, table(1000)); err != nil {
		t.Fatal(err)
	}
	if seen, err := Inspect(ns, large); err != nil || len(seen.Chains) != 1 || seen.Chains[chain] != 1000 {
		t.Errorf("1000 elements name a chain, but the kernel has %v, %v", seen.Chains, err)
	}
	if err := Commit(ns, table(5000)); !errors.Is(err, unix.EMSGSIZE) || !strings.Contains(err.Error(), "net.core.wmem_max") {
		t.Errorf("a batch that is too large: %v", err)
	}
}

// The package's own encoding of expressions equals the library's.
func TestEncodingEqualsLibrary(t *testing.T) {
	for _, e := range Seq(
		Link(6, 6, Reg(4)), Transport(2, 2, Reg(1)), From(netip.MustParsePrefix("fd00::/64")), IsNot(R0, 1, 2, 3), Constant(Reg(3), 7),
		Accept(), Drop(), Return(), Goto("a"), Jump("other"), JumpBy("map"), DNAT(netip.MustParseAddrPort("192.0.2.1:80")),
	) {
		var got, want attrs
		data, err := expr.Marshal(byte(FamilyInet), e)
		want.bytes(unix.NFTA_LIST_ELEM|unix.NLA_F_NESTED, data)
		if err = errors.Join(err, got.expr(FamilyInet, e)); err != nil || !bytes.Equal(got.b, want.b) {
			t.Errorf("%#v: %x, want %x: %v", e, got.b, want.b, err)
		}
	}
}
