package docker

import (
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"weave.example/weave/runtime"
)

// A misspelt option is refused in a new network. A network that has it already still comes to every host, with a warning.
func TestUnknownOptions(t *testing.T) {
	ctx, options := t.Context(), map[string]string{"mut": "1200"}
	one, _ := hosts(t)
	var log strings.Builder
	one.Nets.cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
	_, composed := one.Provide(ctx, runtime.EngineNetwork{Name: "shop_default", Options: options})
	for _, err := range []error{composed, one.CreateNetwork(ctx, network("n1", "10.9.0.0/24", options))} {
		if !strings.Contains(fmt.Sprint(err), "did you mean mtu?") {
			t.Errorf("a new network: %v", err)
		}
	}
	old := runtime.EngineNetwork{Name: "old", Options: options, Subnets: []runtime.NetworkSubnet{{Prefix: netip.MustParsePrefix("10.9.0.0/24")}}}
	if _, err := one.cfg.Catalogue.Create(ctx, old); err != nil {
		t.Fatal(err)
	}
	one.sync(t)
	one.sync(t)
	if _, err := one.start(t, "old", "e", ""); err != nil || strings.Count(log.String(), "did you mean mtu?") != 1 {
		t.Errorf("an old network: %v\n%s", err, &log)
	}
}

// Another tool's option is only logged, whether Docker, Compose or a swarm creates the network.
func TestForeignOptions(t *testing.T) {
	ctx, options := t.Context(), map[string]string{"com.example.owner": "x"}
	one, _ := hosts(t)
	var log strings.Builder
	one.Nets.cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
	if err := one.CreateNetwork(ctx, network("n1", "10.9.0.0/24", options)); err != nil {
		t.Errorf("Docker: %v", err)
	}
	subnets := []runtime.NetworkSubnet{{Prefix: netip.MustParsePrefix("10.9.1.0/24")}}
	if _, err := one.Provide(ctx, runtime.EngineNetwork{Name: "shop_default", Options: options, Subnets: subnets}); err != nil || !strings.Contains(log.String(), "com.example.owner") {
		t.Errorf("Compose: %v\n%s", err, &log)
	}
	manager := newNode(t, ofSwarm{&fakeCatalogue{use: map[string]int{}}})
	if got, err := manager.AllocateNetwork(ctx, network("new", "10.0.1.0/24", options)); err != nil || got[optionFault] != "" {
		t.Errorf("a swarm: %v, %v", got, err)
	}
}

func TestSwarmUnknownOptions(t *testing.T) {
	manager := newNode(t, ofSwarm{&fakeCatalogue{use: map[string]int{}}})
	got, err := manager.AllocateNetwork(t.Context(), network("new", "10.0.1.0/24", map[string]string{"mut": "1200"}))
	if err != nil || !strings.Contains(got[optionFault], "did you mean mtu?") {
		t.Errorf("a new network: %v, %v", got, err)
	}
	for _, options := range []map[string]string{{"mut": "1200", optionSegment: "1"}, {"mut": "1200"}} {
		if got, err = manager.AllocateNetwork(t.Context(), network("old", "10.0.2.0/24", options)); err != nil || got[optionFault] != "" {
			t.Errorf("a new leader asks for an old network: %v, %v", got, err)
		}
	}
}
