package observe

import (
	"context"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/view/render"
)

// Describe returns the host's description.
type Describe func(context.Context, api.Scope) *api.Description

// StatusOperations returns the operations that show this host's status. They wait for none of the daemon's loops.
func StatusOperations(describe Describe) []api.Handler {
	report := func(ctx context.Context) (api.Report, error) {
		return describe(ctx, api.WithTopology|api.WithCatalogue).Report(), nil
	}
	// Until the daemon is ready the text is an error, so that a waiting client sees the reason without a second request.
	show := func(ctx context.Context, text func(api.Report) (string, error)) (string, error) {
		r, _ := report(ctx)
		out, err := text(r)
		if err == nil && !r.Ready {
			return "", &api.Error{Kind: api.KindUnavailable, Text: strings.TrimSuffix(out, "\n")}
		}
		return out, err
	}
	part := func(ctx context.Context, q api.PartRequest) (string, error) {
		return show(ctx, func(r api.Report) (string, error) { return render.Part(r, q) })
	}
	return []api.Handler{
		api.Query(api.GetReport, report),
		api.Query(api.GetHost, func(ctx context.Context) (api.Host, error) { return describe(ctx, api.WithContainers).Host(), nil }),
		api.GetPart.By(part),
		api.Query(api.GetSummary, func(ctx context.Context) (string, error) { return part(ctx, api.PartRequest{}) }),
		api.Query(api.CheckSpace, func(ctx context.Context) (string, error) { return show(ctx, render.SpaceCheck) }),
	}
}
