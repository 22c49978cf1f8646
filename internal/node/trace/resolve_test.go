package trace

import (
	"net/netip"
	"testing"

	"weave.example/weave/internal/node/trace/diagnosis"
)

// The network of a container on a host that is down is unknown. The source's other networks must not get the blame.
func TestClosestToASilentHost(t *testing.T) {
	sources := []diagnosis.End{
		{ID: "web", Network: "weave", Address: netip.MustParsePrefix("10.40.0.1/12")},
		{ID: "web", Network: "back", Segment: 1, Address: netip.MustParsePrefix("172.18.0.3/16")},
		{ID: "web", Network: "front", Segment: 2, Address: netip.MustParsePrefix("10.47.32.2/20")},
	}
	for address, want := range map[string]string{"172.18.0.2": "back", "10.47.32.9": "front", "10.32.0.1": "weave", "192.0.2.1": "weave"} {
		from, to := closest(sources, []diagnosis.End{{Address: netip.MustParsePrefix(address + "/32"), HostDown: true}})
		if from.Network != want || from.Segment != to.Segment {
			t.Errorf("to %s in segment %d: from %s in segment %d, want from %s", address, to.Segment, from.Network, from.Segment, want)
		}
	}
}

// Of two containers with one name that the source cannot reach, its own project's is meant.
func TestClosestInOneProject(t *testing.T) {
	web := diagnosis.End{ID: "web", Network: "shop_front", Segment: 1, Address: netip.MustParsePrefix("172.18.0.2/16")}
	_, to := closest([]diagnosis.End{web}, []diagnosis.End{
		{ID: "a", Network: "blog_default", Segment: 2, Address: netip.MustParsePrefix("172.19.0.2/16")},
		{ID: "b", Network: "shop_back", Segment: 3, Address: netip.MustParsePrefix("172.20.0.2/16")},
	})
	if to.Network != "shop_back" {
		t.Errorf("the trace goes to %s", to.Network)
	}
}
