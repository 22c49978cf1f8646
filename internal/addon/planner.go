package addon

import (
	"context"
	"log/slog"
	"net/netip"
	"time"
)

const (
	// apiPatience is how long a node that remembers a plan waits for the API server.
	apiPatience = 5 * time.Second
	apiRetry    = 2 * time.Second
)

// Planner gets the plan that a daemon starts with.
type Planner struct {
	Cluster *Cluster
	Memory  Memory
	Probe   *Probe
	Log     *slog.Logger
	Wanted  netip.Prefix // the range that the user chose, if valid

	remembered *Plan // what First returned, if the API server was away
}

// First asks the API server for the plan. If that is away, a node that ran before gets its last plan; a new one waits.
func (p *Planner) First(ctx context.Context) (Plan, error) {
	defer p.Probe.Set("api", "")
	last, known := p.Memory.Plan()
	asking, cancel := context.WithCancel(ctx)
	defer cancel()
	if known {
		defer time.AfterFunc(apiPatience, cancel).Stop()
	}
	plan, err := p.ask(asking, func(err error) {
		if p.Probe.Set("api", "waiting for the API server: "+err.Error()) {
			p.Log.Warn("waiting for the API server", "err", err)
		}
	})
	switch {
	case ctx.Err() != nil:
		return Plan{}, ctx.Err()
	case Away(err):
		p.Log.Warn("the API server is away; going on with the nodes and the range of the last start", "err", err)
		p.remembered = &last
		return last, nil
	}
	return plan, err
}

// Outdated reports whether First returned a remembered plan whose ranges the cluster no longer has. It waits for the API server.
func (p *Planner) Outdated(ctx context.Context) bool {
	last := p.remembered
	if last == nil {
		return false
	}
	now, err := p.ask(ctx, func(error) {})
	if err != nil && ctx.Err() == nil {
		p.Log.Warn("the ranges of the last start stay in use", "err", err)
	}
	return err == nil && (now.Range != last.Range || now.Part != last.Part || now.V6() != last.V6())
}

// ask gets a plan and saves it. While the API server is away it calls away and tries again, until ctx ends.
func (p *Planner) ask(ctx context.Context, away func(error)) (Plan, error) {
	for {
		plan, err := p.Cluster.Plan(ctx, p.Wanted)
		if err == nil {
			if err := p.Memory.SavePlan(plan); err != nil {
				p.Log.Warn("without the API server this node will not start again", "err", err)
			}
		}
		if !Away(err) || ctx.Err() != nil {
			return plan, err
		}
		away(err)
		select {
		case <-ctx.Done():
			return plan, err
		case <-time.After(apiRetry):
		}
	}
}
