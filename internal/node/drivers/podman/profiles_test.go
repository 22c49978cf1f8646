package podman

import (
	"context"
	"errors"
	"slices"
	"testing"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/nodetest"
	"weave.example/weave/runtime"
)

// Podman is asked once about each attached container that lacks its ports, and again only after a failure.
func TestProfiles(t *testing.T) {
	b := nodetest.NewBase(t)
	table := inventory.OpenResidents(b.Ports, t.TempDir(), nodetest.Quiet)
	var all []runtime.Container
	for i, name := range []string{"web", "ended", "unattached", "known"} {
		c := nodetest.Container(i+1, name)
		c.Engine = config.EnginePodman
		if name == "known" {
			c.Image = "nginx"
		}
		if name != "unattached" {
			b.Attach(t, c, 0, "10.32.0."+c.ID[63:]+"/12")
		}
		table.Put(c)
		all = append(all, c)
	}
	var asked []string
	fault := errors.New("no podman")
	p := &Profiles{Residents: table, asked: map[string]int{}, Inspect: func(_ context.Context, ids ...string) ([]runtime.Container, error) {
		asked = slices.Sorted(slices.Values(ids))
		web := all[0]
		web.Image = "nginx"
		web.Exposed = []string{"80/tcp"}
		web.Health = runtime.Unchecked
		return []runtime.Container{web}, fault
	}}
	var unchecked []string
	p.Unchecked = func(_ context.Context, c runtime.Container) { unchecked = append(unchecked, c.Name) }
	if err := p.complete(t.Context()); err != fault {
		t.Errorf("got %v, want %v", err, fault)
	}
	fault = nil
	for _, want := range [][]string{{all[0].ID, all[1].ID}, nil} {
		asked = nil
		if err := p.complete(t.Context()); err != nil || !slices.Equal(asked, want) {
			t.Errorf("Podman was asked about %v, want %v: %v", asked, want, err)
		}
	}
	table.Put(all[0]) // as its hook describes it
	if r, _ := table.Get(all[0].ID); !slices.Equal(r.Exposed, []string{"80/tcp"}) || !slices.Equal(unchecked, []string{"web"}) {
		t.Errorf("web has the ports %v, and %v have no check", r.Exposed, unchecked)
	}
}
