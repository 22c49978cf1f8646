package observe

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster/calls"
	"weave.example/weave/internal/view/render"
	"weave.example/weave/peer"
)

const (
	statusAskers = 64               // hosts that are asked at once
	statusTime   = 30 * time.Second // for all hosts; at the rate of calls it also limits the size of their answers
)

// AllHosts asks every host for its status.
type AllHosts struct {
	Calls   *calls.Calls
	Members func() map[peer.Name]string // returns the hosts' nicknames
}

// Parts implements api.GetParts.
func (a AllHosts) Parts(ctx context.Context, q api.PartRequest) ([]api.HostPart, error) {
	if !render.IsPart(q.Part) {
		return nil, api.Invalid("invalid part " + strconv.Quote(q.Part) + ", should be targets, connections, peers, dns, ipam or networks")
	}
	q.Form = cmp.Or(q.Form, api.FormJSON)
	ctx, cancel := context.WithTimeout(ctx, statusTime)
	defer cancel()
	nicks := a.Members()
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
	slices.SortStableFunc(parts, func(a, b api.HostPart) int { return strings.Compare(a.Label(), b.Label()) })
	return parts, nil
}

func (a AllHosts) ask(ctx context.Context, name peer.Name, nickname string, q api.PartRequest) api.HostPart {
	part := api.HostPart{Name: name.String(), NickName: nickname}
	text, err := calls.Ask(ctx, a.Calls, name, api.GetPart, q)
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
