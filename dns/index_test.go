package dns

import (
	"bytes"
	"net/netip"
	"strings"
	"testing"
)

// replica returns a function that makes a change at alice, and returns bob's index once that has the change.
func replica(t *testing.T) func(Input) *Index {
	a, b := newCore(alice, 1), newCore(bob, 1)
	a.Step(start, Reachable{Peers: peersOf(bob, 1)})
	b.Step(start, Reachable{Peers: peersOf(alice, 1)})
	now := start
	return func(in Input) *Index {
		t.Helper()
		now = now.Add(tombstoneTime / 100)
		for _, m := range append(a.Step(now, in).Send, a.Step(now, Tick{}).Send...) {
			b.Step(now, Message{From: alice, Data: m.Data})
		}
		for _, c := range []*Core{a, b} {
			if err := c.Check(); err != nil {
				t.Fatal(err)
			}
		}
		return b.Index()
	}
}

func TestHealthReachesPeers(t *testing.T) {
	change := replica(t)
	one, two := rec("api.weave.local", "c1", "10.0.0.1"), rec("api.weave.local", "c2", "10.0.0.2")
	two.Health = "starting"
	a := change(Add{Records: []Record{one, two, rec("api.weave.local", "pod", "10.0.0.2")}}).Resolve(local, []byte("api"), TypeA)
	if len(a.Addrs) != 8 || a.Fit == nil || !bytes.Equal(a.Fit.V4, one.Addr.AsSlice()) {
		t.Errorf("with an unfit holder: %+v", a)
	}
	two.Health = ""
	x := change(Add{Records: []Record{two}})
	if a := x.Resolve(local, []byte("api"), TypeA); len(a.Addrs) != 8 || a.Fit != nil || x.Len() != 3 {
		t.Errorf("after its recovery: %+v of %d entries", a, x.Len())
	}
}

// Host names resolve as long as their record has them, and are not listed.
func TestHostNames(t *testing.T) {
	change := replica(t)
	web := rec("web.weave.local", "c1", "10.0.0.1")
	with := func(hosts ...string) Input {
		web.Hosts = hosts
		return Add{Records: []Record{web}}
	}
	for i, c := range []struct {
		in              Input
		box, db, listed int
	}{
		{Add{Records: []Record{rec("db.weave.local", "c2", "10.0.0.2")}}, 0, 1, 1},
		{with("Box.weave.local", "db.weave.local", "web.weave.local", "box.example.com"), 1, 2, 2},
		{with("box.weave.local"), 1, 1, 2},
		{Remove{Name: "box.weave.local"}, 1, 1, 2},
		{Remove{OwnerID: "c1"}, 0, 1, 2}, // and its tombstone
	} {
		x := change(c.in)
		count := func(name string) int { return len(x.Resolve(local, []byte(name), TypeA).Addrs) / 4 }
		if count("box") != c.box || count("db") != c.db || len(x.Entries()) != c.listed || x.Name([]byte("box.example.com")) != nil {
			t.Errorf("step %d: box has %d addresses and db %d, with %d entries", i, count("box"), count("db"), len(x.Entries()))
		}
	}
}

// The name of an address leads back to its holder only, for a plain client and for an Asker in the network app.
func TestPointer(t *testing.T) {
	change := replica(t)
	add := func(name, ownerID, addr string, role Role, hosts ...string) Input {
		r := rec(name+".weave.local", ownerID, addr)
		r.Role = role
		r.Hosts = hosts
		return Add{Records: []Record{r}}
	}
	for i, c := range []struct {
		in           Input
		plain, inApp string
	}{
		{add("*.apps", "c1", "10.0.0.1", Added), "", ""},
		{add("api", "c1", "10.0.0.1", Alias), "api.weave.local", "api.weave.local"},
		{add("api", "c2", "10.0.0.2", Alias), "", ""},
		{add("Web", "c1", "10.0.0.1", Own, "c1.weave.local"), "Web.weave.local", "Web.app"},
		{add("web", "c1", "10.0.0.11", Own), "Web.weave.local", "Web.app"},
		{add("web", "unseen", "10.0.1.1", Own), "Web.weave.local", "Web.app"},
		{add("www", "c1", "10.0.0.1", Added), "www.weave.local", "www.weave.local"},
		{add("www", "c2", "10.0.0.2", Added), "Web.weave.local", "Web.app"},
		{add("all", "extern", "10.0.0.1", Added), "all.weave.local", "all.weave.local"},
		{add("all", "extern", "10.0.0.2", Added), "Web.weave.local", "Web.app"},
		{add("web", "c2", "10.0.0.2", Own), "c1.weave.local", "c1.weave.local"},
		{Remove{OwnerID: "c2"}, "www.weave.local", "www.weave.local"},
	} {
		x := change(c.in)
		by := neighbour{x}
		if got := x.Pointer(netip.MustParseAddr("10.0.0.1"), by.Sees); got != c.plain {
			t.Errorf("step %d: %q, want %q", i, got, c.plain)
		}
		if got := x.Meaning(local, "1.0.0.10.in-addr.arpa", TypePTR, by).Name; got != c.inApp {
			t.Errorf("step %d, in app: %q, want %q", i, got, c.inApp)
		}
	}
}

func TestParseReverse(t *testing.T) {
	for name, want := range map[string]string{"1.0.0.10.in-addr.arpa": "10.0.0.1", "1" + strings.Repeat(".0", 29) + ".d.f.ip6.arpa": "fd00::1"} {
		if a, ok := ParseReverse(name); !ok || a.String() != want {
			t.Errorf("%s: %v, want %s", name, a, want)
		}
	}
	if a, ok := ParseReverse("0.0.10.in-addr.arpa"); ok {
		t.Errorf("a subnet is the address %v", a)
	}
}

// An entry that is away must not hide the address from its new holder, whichever sorts first.
func TestAddressOfAbsentHolder(t *testing.T) {
	a := netip.MustParseAddr("10.32.0.1")
	for healths, unfit := range map[[2]string]bool{
		{Away, ""}: false, {"", Away}: false, {Away, Away}: true, {Away, "paused"}: true, {"paused", ""}: true, {"", "paused"}: true,
	} {
		var list []Owned
		for _, health := range healths {
			list = append(list, Owned{Entry: &Entry{Record: &Record{Addr: a, Health: health}}})
		}
		if s := newSet("db", list); s.Unfit(a) != unfit || s.Unfit(a.Next()) {
			t.Errorf("holders %q: unfit %t, want %t", healths, s.Unfit(a), unfit)
		}
	}
}
