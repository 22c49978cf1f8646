package part

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/api"
)

// A Part is one piece of the daemon. Its open function sets the fields that it needs.
type Part struct {
	steps      []step
	Operations []api.Handler
	Describe   func(context.Context, *api.Description)
	Metrics    []prometheus.Collector
	Warnings   func(context.Context) []string // for the user who has launched the daemon

	// The daemon calls these in the reverse order of the parts.
	Reset func(context.Context) error // removes the part's interfaces and rules, while the loops run
	Leave func()                      // called when only the loops of the stage Carry are left
	Close func()                      // called even if the open function has failed
}

// A Stage is a step of the start. Within a stage, the parts take their turns in the order of the list.
type Stage int

const (
	Carry          Stage = iota // frames flow; these loops stop last, so frames flow during work that grows with the containers
	Decide                      // the cores run
	RestoreNames                // queries wait for this, so it comes before the work that enters every container
	AnnounceNames               // other hosts learn that the names are complete
	TakeQueries                 // of the running containers
	StartKeeper                 // the keeper of the previous daemon has ended
	TakeInterfaces              // of the previous run
	TakeAddresses               // of the previous run, with its services
	FollowEngines               // new containers are attached
	ServeHost                   // the host's own addresses and routes work
	AwaitEngines                // the engines know the networks
	Enter                       // a newcomer compares itself with the network
	Answer                      // the daemon is ready, and answers its user and other hosts
)

// A step starts loops in g, or does work for which the later steps wait.
type step struct {
	stage Stage
	run   func(ctx context.Context, g *errgroup.Group)
}

// Loop adds a step that starts a loop. If the loop fails, the daemon ends with an error that names its job.
func (p *Part) Loop(s Stage, job string, run func(context.Context) error) {
	p.Start(s, func(ctx context.Context, g *errgroup.Group) {
		g.Go(func() error {
			if err := run(ctx); err != nil {
				return fmt.Errorf("%s: %w", job, err)
			}
			return nil
		})
	})
}

// Do adds a step for which the later ones wait.
func (p *Part) Do(s Stage, work func(context.Context)) {
	p.Start(s, func(ctx context.Context, _ *errgroup.Group) { work(ctx) })
}

// Start adds a step of any kind.
func (p *Part) Start(s Stage, run func(context.Context, *errgroup.Group)) {
	p.steps = append(p.steps, step{s, run})
}

// A List holds the parts of a daemon in the order in which they were opened.
type List []*Part

// Run takes the steps of the stages first to last, in their order.
func (ps List) Run(ctx context.Context, g *errgroup.Group, first, last Stage) {
	for s := first; s <= last; s++ {
		for _, p := range ps {
			for _, step := range p.steps {
				if step.stage == s {
					step.run(ctx, g)
				}
			}
		}
	}
}

// Operations returns the operations of all parts.
func (ps List) Operations() (all []api.Handler) {
	for _, p := range ps {
		all = append(all, p.Operations...)
	}
	return all
}

// Describe lets each part add to a description.
func (ps List) Describe(ctx context.Context, d *api.Description) {
	for _, p := range ps {
		if p.Describe != nil {
			p.Describe(ctx, d)
		}
	}
}

// Metrics returns the collectors of all parts.
func (ps List) Metrics() (all []prometheus.Collector) {
	for _, p := range ps {
		all = append(all, p.Metrics...)
	}
	return all
}

// Warnings returns the warnings of all parts.
func (ps List) Warnings(ctx context.Context) (all []string) {
	for _, p := range ps {
		if p.Warnings != nil {
			all = append(all, p.Warnings(ctx)...)
		}
	}
	return all
}

// Reset resets all parts, even if one fails.
func (ps List) Reset(ctx context.Context) error {
	var errs []error
	for _, p := range slices.Backward(ps) {
		if p.Reset != nil {
			errs = append(errs, p.Reset(ctx))
		}
	}
	return errors.Join(errs...)
}

// Leave calls Leave of all parts.
func (ps List) Leave() {
	for _, p := range slices.Backward(ps) {
		if p.Leave != nil {
			p.Leave()
		}
	}
}

// Close closes all parts.
func (ps List) Close() {
	for _, p := range slices.Backward(ps) {
		if p.Close != nil {
			p.Close()
		}
	}
}
