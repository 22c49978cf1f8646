package cluster

import (
	"context"
	"errors"
	"net/netip"
	"testing"
)

// nameServer is a fake resolver.
type nameServer map[string][]netip.Addr

func (n nameServer) LookupNetIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	if list := n[host]; len(list) > 0 {
		return list, nil
	}
	return nil, errors.New("no such host")
}

// The mesh is notified when a name gets its first or different addresses, but not when a lookup fails temporarily.
func TestNamesOfTargets(t *testing.T) {
	one, two := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	server := nameServer{"b": {one, two}}
	watch := targetNames{resolver: server, known: map[string][]netip.Addr{}}
	for step, c := range []struct {
		change func()
		want   []string
	}{
		{func() {}, nil},
		{func() { server["a"] = []netip.Addr{one} }, []string{"a:7783"}},
		{func() { server["b"] = []netip.Addr{two, one} }, nil},
		{func() { delete(server, "a") }, nil},
		{func() { server["a"] = []netip.Addr{one} }, nil},
		{func() { server["a"], server["b"] = []netip.Addr{two}, []netip.Addr{one} }, []string{"a:7783", "b"}},
	} {
		c.change()
		var got []string
		for _, r := range watch.look(t.Context(), []string{"a:7783", "b", "192.0.2.9", "[::1]:99"}) {
			got = append(got, r.Target)
		}
		if len(got) != len(c.want) || len(got) > 0 && got[0] != c.want[0] {
			t.Errorf("step %d: told of %v, want %v", step, got, c.want)
		}
	}
	if watch.look(t.Context(), nil); len(watch.known) != 0 {
		t.Errorf("remembers %v", watch.known)
	}
}
