package access

import (
	"testing"

	"weave.example/weave/internal/api"
)

func TestServiceWithoutItsNetworkIsOneProblem(t *testing.T) {
	waiting := Member{Network: "wiki", Problem: "this host waits"}
	s := newServices(ServicesConfig{Host: &fakeHost{view: View{Separate: []Member{waiting}}}})
	targets := []api.ServiceTarget{{At: "80", Proto: "tcp", Target: "db:80", State: stateDown, Network: "wiki"}}
	s.explain(t.Context(), targets)
	s.shown.Store(&targets)
	var d api.Description
	d.AddProblems(api.ProblemService, waiting.Problem)
	s.Describe(t.Context(), &d)
	const want = "service 80/tcp: the target db:80 is down: this host waits"
	if got := d.AllProblems(); len(got) != 1 || got[0].Text != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
