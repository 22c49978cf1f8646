package trace

import (
	"fmt"
	"net/netip"
	"testing"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/observe/trace/diagnosis"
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

// The same holds for the source.
func TestClosestFromASilentHost(t *testing.T) {
	silent := func(address string) diagnosis.End {
		return diagnosis.End{Name: "web", Address: netip.MustParsePrefix(address + "/32"), HostDown: true}
	}
	db := diagnosis.End{ID: "db", Network: "back", Segment: 1, Address: netip.MustParsePrefix("172.19.0.2/16")}
	if from, _ := closest([]diagnosis.End{silent("172.18.0.1"), silent("172.19.0.1")}, []diagnosis.End{db}); !db.Address.Contains(from.Address.Addr()) {
		t.Errorf("the trace starts at %s", from.Address)
	}
}

// PROJECT/SERVICE means all its containers, so a trace names those that it does not follow.
func TestReplicasOfAService(t *testing.T) {
	at := func(name string, segment uint16) diagnosis.End {
		return diagnosis.End{ID: name, Name: name, Host: "h1", Network: "net", Segment: segment, Address: netip.MustParsePrefix("10.0.0.1/24")}
	}
	pairs, leftOut := replicas(diagnosis.Facts{Naming: diagnosis.Selected}, []diagnosis.End{at("front", 1)}, []diagnosis.End{at("web-1", 1), at("web-2", 2)})
	leftOut = append(leftOut, lostReplicas(api.Survey{Hosts: []api.Host{
		{NickName: "h1", Containers: []api.Interface{{ID: "1", Name: "web-1", Service: "shop/web"}}},
		{NickName: "h2", Down: true, LastContainers: []api.Interface{{ID: "3", Name: "web-3", Service: "shop/web"}, {ID: "4", Name: "db", Service: "shop/db"}}},
	}}, "shop/web")...)
	if got, want := fmt.Sprint(len(pairs), leftOut), "1 [web-2 on h1 (in another network) web-3 on h2 (away)]"; got != want {
		t.Errorf("got %s, want %s", got, want)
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

func TestReplicas(t *testing.T) {
	at := func(name, address string, segment uint16, health string) diagnosis.End {
		return diagnosis.End{ID: name, Name: name, Network: "net", Segment: segment, Address: netip.MustParsePrefix(address), Health: health}
	}
	web, a, a6, b := at("web", "10.0.0.1/24", 0, ""), at("a", "10.0.0.2/24", 0, ""), at("a", "fd00::2/64", 0, ""), at("b", "10.0.0.3/24", 0, "")
	ill, far := at("ill", "10.0.0.4/24", 0, "paused"), at("far", "10.1.0.2/24", 1, "")
	for want, c := range map[string]struct{ all, answered []diagnosis.End }{
		"[a b] []": {all: []diagnosis.End{b, a6, far, a}},
		"[a] [web (the source itself) ill (paused)]": {all: []diagnosis.End{web, ill, a}},
		"[ill] []":                      {all: []diagnosis.End{far, ill}},
		"[far] []":                      {all: []diagnosis.End{far}},
		"[ill] [a (not in the answer)]": {[]diagnosis.End{a, ill}, []diagnosis.End{ill}},
	} {
		f := diagnosis.Facts{Naming: diagnosis.Registered, Lookup: &diagnosis.Lookup{}}
		for _, e := range c.answered {
			f.Lookup.Addresses = append(f.Lookup.Addresses, e.Address.Addr())
		}
		pairs, leftOut := replicas(f, []diagnosis.End{web}, c.all)
		var names []string
		for _, p := range pairs {
			names = append(names, p.to.Name)
		}
		if got := fmt.Sprint(names, leftOut); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
