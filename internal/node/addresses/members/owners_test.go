package members

import (
	"net/netip"
	"testing"
	"time"

	"weave.example/weave/peer"
	"weave.example/weave/stack/policy"
)

// Packets belong to the container that had their address when they were counted.
func TestTableKnowsEarlierOwners(t *testing.T) {
	l, at := New(nil), Place{Segment: 7, Addr: netip.MustParseAddr("10.0.0.1")}
	set := func(name string, addrs ...netip.Addr) {
		e := policy.Endpoint{ID: name, Names: []string{name}, Addrs: addrs, Links: []policy.Link{{Segment: at.Segment}}}
		l.Put(Key{peer.Name{2}, name}, e)
	}
	is := func(since time.Time, want string) {
		t.Helper()
		owners := l.Owners(map[Place]bool{at: true, {Addr: at.Addr}: true}, since)
		if len(owners) != 1 || owners[at].Names[0] != want {
			t.Errorf("the owners are %v, want only %s", owners, want)
		}
	}
	before := time.Now().Add(-time.Second)
	set("first", at.Addr)
	set("first")
	is(time.Now(), "first")
	set("second", at.Addr)
	is(before, "first")
	is(time.Now(), "second")
}
