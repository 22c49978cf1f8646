package members

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

var (
	db  = Key{peer.Name{1}, "db"}
	web = Key{peer.Name{2}, "web"}
)

func twoHosts() *Table {
	table := New(func() *networks.View { return &networks.View{} })
	table.SetNickname(db.Origin, "one")
	table.SetNickname(web.Origin, "two")
	table.SetReachable(map[peer.Name]uint64{db.Origin: 1, web.Origin: 1})
	return table
}

func port(segment uint16, mac int, addrs ...string) policy.Endpoint {
	var list []netip.Prefix
	for _, a := range addrs {
		list = append(list, netip.MustParsePrefix(a+"/24"))
	}
	return policy.Interface(segment, filter.LinkLocal([6]byte{0: 2, 4: byte(mac >> 8), 5: byte(mac)}), list)
}

func TestDoubles(t *testing.T) {
	withoutMACs := func(e policy.Endpoint) policy.Endpoint {
		for i := range e.Links {
			e.Links[i].MAC = [6]byte{}
		}
		return e
	}
	unlinked := port(0, 9, "10.0.0.1")
	unlinked.Links = nil
	const both = " is used by db on one and by web on two in the network "
	for _, c := range []struct {
		name  string
		key   Key
		other policy.Endpoint
		want  string
	}{
		{"IPv4", web, port(0, 9, "10.0.0.1"), "10.0.0.1" + both + "weave"},
		{"IPv6", web, port(0, 9, "fd00::1"), "fd00::1" + both + "weave"},
		{"MAC", web, port(7, 2, "10.7.0.9"), "the MAC address 02:00:00:00:00:02" + both + "#7"},
		{"all", web, port(0, 1, "10.0.0.1", "fd00::1"), "10.0.0.1" + both + "weave (also fd00::1, the MAC address 02:00:00:00:00:01)"},
		{"MAC by link-local address", web, withoutMACs(port(0, 1, "10.0.0.9")), "the MAC address 02:00:00:00:00:01" + both + "weave"},
		{"one host", Key{db.Origin, "web"}, port(0, 9, "10.0.0.1"), "10.0.0.1 is used by db on one and by web on one in the network weave"},
		{"host", Key{web.Origin, api.HostOwner}, unlinked, "10.0.0.1 is used by db on one and by the host two in the network weave"},
		{"client", Key{ID: "phone"}, port(0, 9, "10.0.0.1"), "10.0.0.1 is used by the client phone and by db on one in the network weave"},
		{"other network", web, port(8, 1, "10.0.0.1").With(port(0, 2, "10.0.0.9")), ""},
		{"other network, no MACs", web, withoutMACs(port(8, 1, "10.0.0.1").With(port(0, 2, "10.0.0.9"))), ""},
		{"unknown network", web, unlinked, ""},
		{"link-local", web, port(0, 9, "169.254.0.1"), ""},
		{"unreachable", Key{peer.Name{3}, "web"}, port(0, 1, "10.0.0.1"), ""},
	} {
		table := twoHosts()
		table.Put(db, port(0, 1, "10.0.0.1", "fd00::1", "169.254.0.1").With(port(7, 2, "10.7.0.1")))
		table.Put(c.key, c.other)
		var faults []string
		for _, d := range table.Doubles() {
			faults = append(faults, d.Fault())
		}
		if got := strings.Join(faults, "\n"); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestDoublesSettle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := twoHosts()
		after := func(d time.Duration, want int) {
			t.Helper()
			<-time.After(d)
			if got := table.LastingDoubles(); len(got) != want {
				t.Errorf("got %v, want %d", got, want)
			}
		}
		e := port(0, 1, "10.0.0.1")
		table.Put(db, e)
		after(time.Hour, 0)
		table.Put(web, e)
		after(settling-1, 0)
		after(1, 1)
		e.Names = []string{"renamed"}
		table.Put(web, e)
		after(0, 1)
		table.SetReachable(map[peer.Name]uint64{db.Origin: 1})
		after(time.Minute, 0)
		table.SetReachable(map[peer.Name]uint64{db.Origin: 1, web.Origin: 1})
		after(settling-1, 0)
		after(1, 1)
		table.Put(web, policy.Endpoint{})
		after(0, 0)
		if len(table.check.changed) != 1 {
			t.Errorf("a removed endpoint is remembered: %v", table.check.changed)
		}
	})
}

func BenchmarkDoubles(b *testing.B) {
	table := twoHosts()
	for i := range 50000 {
		table.Put(Key{db.Origin, fmt.Sprint(i)}, port(0, i, fmt.Sprintf("10.0.%d.%d", i/256, i%256), fmt.Sprintf("fd00::%x", i)))
	}
	for b.Loop() {
		table.check.outdated = true
		table.Doubles()
	}
}
