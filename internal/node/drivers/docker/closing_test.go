package docker

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
)

// A closing option is refused on every way, unless the network already has it.
func TestClosingOptions(t *testing.T) {
	ctx := t.Context()
	options := map[string]string{"com.docker.network.host_ipv4": "192.0.2.1"}
	one, _ := hosts(t)
	old := runtime.EngineNetwork{Name: "old", Options: options, Subnets: []runtime.NetworkSubnet{{Prefix: netip.MustParsePrefix("10.9.1.0/24")}}}
	open := runtime.EngineNetwork{Name: "open", Subnets: []runtime.NetworkSubnet{{Prefix: netip.MustParsePrefix("10.9.2.0/24")}}}
	for _, n := range []runtime.EngineNetwork{old, open} {
		if _, err := one.cfg.Catalogue.Create(ctx, n); err != nil {
			t.Fatal(err)
		}
	}
	one.sync(t)
	_, composed := one.Provide(ctx, runtime.EngineNetwork{Name: "new", Options: options})
	_, joined := one.Provide(ctx, runtime.EngineNetwork{Name: "open", Options: options})
	asked := network("n1", "10.9.0.0/24", options)
	swarm, _ := newNode(t, ofSwarm{&fakeCatalogue{use: map[string]int{}}}).AllocateNetwork(ctx, asked)
	for way, got := range map[string]any{"driver": one.CreateNetwork(ctx, asked), "Compose": composed, "second host": joined, "swarm": swarm[optionFault]} {
		if !strings.Contains(fmt.Sprint(got), "does not hold") {
			t.Errorf("%s: %v", way, got)
		}
	}
	if id, err := one.Provide(ctx, old); id == "" || err != nil {
		t.Errorf("join the old network: %q, %v", id, err)
	}
	if _, err := one.start(t, "old", "e", ""); err != nil {
		t.Errorf("start in the old network: %v", err)
	}
}

func TestMisnamed(t *testing.T) {
	for _, c := range []struct{ got, wanted, prefix, remedy string }{
		{"ethwe0", "", "", ""},
		{"", "lan0", "", ""},
		{"eth2", "", "eth", ""},
		{"lan0", "lan0", "eth", ""},
		{"ethwe0", "", "eth", "docker restart web"}, // Docker got no answer to Join
		{"ethwe0", "backend", "", "ends in 0"},
		{"eth1", "eth0", "", "further networks"},
	} {
		var p ports.Port
		p.Target.Link = c.got
		p.Endpoint.Interface = c.wanted
		if got := misnamed("web", "shop", p, c.prefix); (got == "") != (c.remedy == "") || !strings.Contains(got, c.remedy) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
