package policies

import (
	"net/netip"
	"testing"

	"weave.example/weave/runtime"
)

// A change of members cuts the flows of the changed address, also if the table had no room to record it. Otherwise it leaves flows alone.
func TestChangedMembersAreJudgedAgain(t *testing.T) {
	for name, strangers := range map[string]int{"with room": 0, "after a scan": 1 << 14} {
		t.Run(name, func(t *testing.T) {
			b := openFlooded(t, "default deny\n")
			const rule = "allow web -> db"
			err := b.host.SetPolicy(&runtime.Policy{
				Sides:   []runtime.Side{{Text: "web", Dynamic: true}, {Text: "db", Dynamic: true}},
				Members: [][]netip.Addr{{netip.MustParseAddr(webIP), netip.MustParseAddr("10.9.0.1")}, {netip.MustParseAddr(dbIP)}},
				Rules:   []runtime.PolicyRule{{Text: rule, Allow: true, From: 0, To: 1}},
			})
			if err != nil {
				t.Fatal(err)
			}
			change := func(side int, addr string, added bool) {
				t.Helper()
				if err := b.host.ChangeMembers([]runtime.PolicyChange{{Side: side, Addr: netip.MustParseAddr(addr), Added: added}}); err != nil {
					t.Fatal(err)
				}
			}
			query := udpFrame(b.web, b.db, webIP, dbIP, 40000, 80)
			reply := udpFrame(b.db, b.web, dbIP, webIP, 80, 40000)
			for i := range strangers {
				to := netip.AddrFrom4([4]byte{10, 8, byte(i >> 8), byte(i)})
				b.want(false, "a scan", b.other, b.db, udpFrame(b.other, b.db, otherIP, to.String(), 40000, 80))
			}
			b.want(true, "a query", b.web, b.db, query)
			change(0, webIP, false)
			b.want(false, "a query after the client has left its group", b.web, b.db, query)

			change(0, webIP, true)
			b.want(true, "a reply after the client has returned", b.db, b.web, reply)
			change(1, dbIP, false)
			b.want(false, "a reply after the server has left its group", b.db, b.web, reply)

			change(1, dbIP, true)
			b.want(true, "a query after the server has returned", b.web, b.db, query)
			change(0, "10.9.0.1", false)
			b.want(true, "a query after a stranger has left", b.web, b.db, query)
			if counts, err := b.host.PolicyCounts(); err != nil || counts[rule].Packets != 2 {
				t.Errorf("the rule has judged %d queries, %v; want 2, without the last", counts[rule].Packets, err)
			}
		})
	}
}
