package expose

import (
	"net/netip"
	"testing"

	"weave.example/weave/internal/api"
)

func TestServiceWithoutItsNetworkIsOneProblem(t *testing.T) {
	e := &Exposure{Networks: &Networks{}, Services: &Services{}}
	e.addresses.Store(new([]netip.Prefix))
	e.Networks.view.Store(&[]joined{{Interface: api.Interface{Network: "wiki"}, problem: "this host waits"}})
	targets := []api.ServiceTarget{{At: "80", Proto: "tcp", Target: "db:80", State: stateDown, Network: "wiki"}}
	e.explain(t.Context(), targets)
	e.Services.shown.Store(&targets)
	var d api.Description
	e.Describe(t.Context(), &d)
	if got, want := d.AllProblems(), "service 80/tcp: the target db:80 is down: this host waits"; len(got) != 1 || got[0].Text != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
