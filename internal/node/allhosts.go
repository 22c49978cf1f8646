package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/calls"
	"weave.example/weave/peer"
)

const (
	methodStatus = "status"
	statusAskers = 64               // hosts that are asked at once
	statusTime   = 30 * time.Second // for all hosts; at the rate of calls it also limits the size of their answers
)

// allHosts implements api.AllHosts.
type allHosts struct{ n *node }

func (n *node) openAllHosts() {
	calls.Answer(n.calls, methodStatus, func(_ context.Context, _ peer.Name, q api.PartRequest) (string, error) {
		return api.RenderPart(n.Report(), q)
	})
	n.allHosts = allHosts{n}
}

// Parts implements api.AllHosts.
func (a allHosts) Parts(ctx context.Context, q api.PartRequest) []api.HostPart {
	ctx, cancel := context.WithTimeout(ctx, statusTime)
	defer cancel()
	nicks := a.n.rangeOwners() // a call to one that is down fails at once
	maps.Copy(nicks, nicknames(a.n.mesh.View.Load()))
	hosts := slices.SortedFunc(maps.Keys(nicks), peer.Name.Compare)
	parts := make([]api.HostPart, len(hosts))
	var askers errgroup.Group
	askers.SetLimit(statusAskers)
	for i, name := range hosts {
		askers.Go(func() error {
			parts[i] = a.ask(ctx, name, nicks[name], q)
			return nil
		})
	}
	_ = askers.Wait() // each part has its own error
	return parts
}

func (a allHosts) ask(ctx context.Context, name peer.Name, nickname string, q api.PartRequest) api.HostPart {
	part := api.HostPart{Name: name.String(), NickName: nickname}
	text, err := calls.Ask[string](ctx, a.n.calls, name, methodStatus, q)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		part.Error = fmt.Sprintf("its answer did not arrive within %v; run the command on that host", statusTime)
	case err != nil:
		part.Error = err.Error()
	case q.Form != api.FormJSON:
		part.Text = text
	case json.Valid([]byte(text)):
		part.Status = json.RawMessage(text)
	default:
		part.Error = "its answer is not JSON; run the command on that host"
	}
	return part
}
