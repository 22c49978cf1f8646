package policies

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/testing/nstest"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

// BenchmarkPolicyOfThousands measures a host's work, including the kernel's, for a new policy of a thousand rules and for a change to one
// of a thousand containers.
func BenchmarkPolicyOfThousands(b *testing.B) {
	h, err := netlink.Open(netlink.Config{Namespace: nstest.New(b, func() error { return nil })}, nil)
	if err != nil {
		b.Fatal(err)
	}
	defer h.Close()
	if err := h.EnsureBridge(); err != nil {
		b.Fatal(err)
	}
	st, err := store.Open(filepath.Join(b.TempDir(), "db"))
	if err != nil {
		b.Fatal(err)
	}
	defer st.Close()
	self := peer.Name{1}
	l := &Enforcer{
		Bridge: h, Store: st, Name: self, Table: members.New(nil), Mesh: &cluster.Mesh{In: make(chan peer.Input, 1)}, log: slog.New(slog.DiscardHandler), core: policy.New(policy.Config{Name: self, Rand: rand.NewPCG(1, 2)}),
		dirty: map[peer.Name]bool{}, user: policyUser{counts: filter.NewCounts()},
	}
	var list []policy.Endpoint
	for i := range 1000 {
		list = append(list, policy.Endpoint{
			ID: fmt.Sprint(i), Names: []string{fmt.Sprint("c", i), fmt.Sprint("c", i, ".weave.local")},
			Addrs: []netip.Addr{netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)}), netip.AddrFrom16([16]byte{0: 0xfd, 14: byte(i >> 8), 15: byte(i)})},
		})
	}
	l.feed(time.Now(), policy.Own{Endpoints: list})
	b.Run("one rule changes", func(b *testing.B) {
		for n := 0; b.Loop(); n++ {
			var text strings.Builder
			for i := range 1000 {
				fmt.Fprintf(&text, "group g%d name c%d\nallow g%d -> g%d tcp %d\n", i, i, i, (7*i+1)%1000, 1000+i)
				if i == n%1000 {
					fmt.Fprintf(&text, "deny g%d -> * udp %d\n", i, 1+n)
				}
			}
			l.feed(time.Now(), policy.Set{Text: text.String() + "default deny\n"})
			if l.fault != "" {
				b.Fatal(l.fault)
			}
		}
	})
	b.Run("new policy", func(b *testing.B) {
		for n := 0; b.Loop(); n++ {
			var text strings.Builder
			for i := range 1000 {
				fmt.Fprintf(&text, "group g%d name c%d\nallow g%d -> g%d tcp %d\n", i, i, i, (7*i+1)%1000, 1000+i+n%2)
			}
			l.feed(time.Now(), policy.Set{Text: text.String() + "default deny\n"})
			if l.fault != "" {
				b.Fatal(l.fault)
			}
		}
	})
	b.Run("one container changes", func(b *testing.B) {
		for n := 0; b.Loop(); n++ {
			list[n%1000].Names = []string{fmt.Sprint("c", n%1000), fmt.Sprint("c", (n+1)%1000), fmt.Sprint(n)}
			l.feed(time.Now(), policy.Own{Endpoints: list})
			if l.fault != "" {
				b.Fatal(l.fault)
			}
		}
	})
}
