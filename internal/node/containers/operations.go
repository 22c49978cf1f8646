package containers

import (
	"context"
	"fmt"

	"weave.example/weave/internal/api"
)

// Operations returns the operations that attach and name containers.
func (cs *Containers) Operations() []api.Handler {
	all := []api.Handler{api.Attach.By(cs.Attach), api.Detach.By(cs.Detach)}
	if cs.Names != nil {
		all = append(all, api.AddName.By(cs.AddName), api.RemoveName.By(cs.RemoveName))
	}
	return all
}

// Describe adds the engines, their problems and those of their containers to the host's description. An engine that was not requested by
// name counts only while it has containers in the network.
func (es *Engines) Describe(_ context.Context, d *api.Description) {
	d.AddProblems(api.ProblemInterface, es.cs.cutOffProblems()...)
	if d.Runtime = es.cs.Report(); d.Runtime == nil {
		return
	}
	for _, e := range es.cs.engines {
		if s := e.state.Load(); !s.connected && !s.optional && !e.hidden(s) && (!e.auto || len(es.cs.RecordedBy(e.Name)) > 0) {
			d.AddProblems(api.ProblemEngine, fmt.Sprintf("%s is not reachable at %s: %s", e.Name, e.endpoint, s.reason))
		}
	}
}
