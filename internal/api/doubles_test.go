package api

import (
	"net/netip"
	"slices"
	"testing"
)

// A double is listed once, although the allocator, the endpoints and all hosts report it.
func TestDoubleIsListedOnce(t *testing.T) {
	double := Double{Addresses: []netip.Addr{netip.MustParseAddr("10.32.0.1")}, Holders: []DoubleHolder{{Peer: "one"}, {Peer: "two"}}}
	var s Survey
	for name, shared := range map[string][]Shared{
		"one":   {{CIDR: "10.32.0.1/12", Text: "10.32.0.1 is used by db and by web on two"}},
		"three": nil,
	} {
		var d Description
		d.AddSpace(&IPAM{Shared: shared})
		d.AddDoubles(name, []Double{double})
		if len(d.Problems) != 1 || len(d.IPAM.Doubles)+len(shared) != 1 {
			t.Errorf("%s has %v and %v", name, d.Problems, d.IPAM.Doubles)
		}
		h := d.Host()
		h.Name = name
		s.Hosts = append(s.Hosts, h)
	}
	if got := s.Findings(); len(got) != 1 {
		t.Errorf("the network has %v", got)
	}
	var d Description
	d.AddDoubles("one", slices.Repeat([]Double{double}, 1000))
	if len(d.Problems) != maxDoubles+1 {
		t.Errorf("the status has %d problems", len(d.Problems))
	}
}
