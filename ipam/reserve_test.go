package ipam

import (
	"net/netip"
	"slices"
	"testing"
	"time"
)

// Reserved addresses are allocated by no host, whichever owns them.
func TestReserve(t *testing.T) {
	const subnet = "10.32.0.0/29"
	n := quiet(t, 2, subnet)
	var in Reserve
	for _, text := range []string{"10.32.0.4/31", "10.32.0.1/32", "fd00::/64", "10.32.0.3/32"} {
		in.Prefixes = append(in.Prefixes, netip.MustParsePrefix(text))
	}
	for _, h := range n.hosts {
		n.step(h, in)
	}
	got := []string{n.alloc(0, "a", subnet), n.alloc(0, "b", subnet)}
	slices.Sort(got)
	if !slices.Equal(got, []string{"10.32.0.2/29", "10.32.0.6/29"}) {
		t.Errorf("allocated %v", got)
	}
	if r, done := n.do(1, 5*time.Second, Allocate{ID: 3, OwnerID: "c", Subnet: netip.MustParsePrefix(subnet)}, 3); done {
		t.Errorf("with only reserved addresses left: %+v", r)
	}
}
