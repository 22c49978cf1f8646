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

// Describe adds the engines and their problems to the host's description.
func (es *Engines) Describe(_ context.Context, d *api.Description) {
	if d.Runtime = es.cs.Report(); d.Runtime == nil {
		return
	}
	for _, e := range d.Runtime.Engines {
		if !e.Connected && !e.Optional {
			d.AddProblems(api.ProblemEngine, fmt.Sprintf("%s is not reachable at %s: %s", e.Name, e.Endpoint, e.Reason))
		}
	}
}
