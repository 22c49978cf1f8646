package kubernetes

import (
	"log/slog"
	"net/http"
	"net/netip"
	"strings"
	"testing"
)

// A node that starts with its last plan is ready. It learns later whether the plan still holds.
func TestStartWithoutAPIServer(t *testing.T) {
	t.Parallel()
	fake, c, _, _ := cluster(t)
	fake.Put(c.mapPath(), map[string]any{})
	last := Plan{Range: netip.MustParsePrefix("10.32.0.0/12")}
	p := &Planner{Cluster: c, Cache: Cache{t.TempDir()}, Probe: &Probe{}, Log: slog.New(slog.DiscardHandler)}
	if err := p.Cache.savePlan(last); err != nil {
		t.Fatal(err)
	}
	fake.Refuse(http.StatusServiceUnavailable)
	if got, err := p.First(t.Context()); err != nil || got.Range != last.Range {
		t.Fatalf("%+v, %v", got, err)
	}
	if got := p.Probe.status(t.Context(), "ready"); got != "ok" {
		t.Errorf("the probe says %q", got)
	}
	fake.Refuse(0)
	if p.Outdated(t.Context()) {
		t.Error("the same ranges count as outdated")
	}
	fake.Put(c.mapPath(), map[string]any{"data": map[string]string{"range": "10.176.0.0/12"}})
	if !p.Outdated(t.Context()) {
		t.Error("another range goes unnoticed")
	}
	if saved, _ := p.Cache.Plan(); saved.Range.String() != "10.176.0.0/12" {
		t.Errorf("saved is %+v", saved)
	}
}

// A misspelt key in the ConfigMap is logged, and a range may end with a line break, as one from a file does.
func TestConfigMapAsTyped(t *testing.T) {
	t.Parallel()
	fake, c, _, _ := cluster(t)
	fake.Put(c.mapPath(), map[string]any{"data": map[string]string{"range": "10.176.0.0/12\n", "range_v6": "fd00:1::/56"}})
	var log strings.Builder
	p := &Planner{Cluster: c, Cache: Cache{t.TempDir()}, Probe: &Probe{}, Log: slog.New(slog.NewTextHandler(&log, nil))}
	if got, err := p.First(t.Context()); err != nil || got.Range.String() != "10.176.0.0/12" || !strings.Contains(log.String(), "did you mean range-v6?") {
		t.Errorf("%+v, %v, logged %s", got, err, &log)
	}
}
