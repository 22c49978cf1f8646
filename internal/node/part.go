package node

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/api"
)

// A part is one piece of the daemon. Its open function sets the fields that it needs.
type part struct {
	steps      []step
	operations []api.Handler
	describe   func(context.Context, *api.Description)
	metrics    []prometheus.Collector
	warnings   func(context.Context) []string // for the user who has launched the daemon

	// The daemon calls these in the reverse order of the parts.
	reset func(context.Context) error // removes the part's interfaces and rules, while the loops run
	leave func()                      // called when only the loops of the stage carry are left
	close func()                      // called even if the open function has failed
}

// A stage is a step of the start. Within a stage, the parts take their turns in the order of the list.
type stage int

const (
	carry          stage = iota // frames flow; these loops stop last, so frames flow during work that grows with the containers
	decide                      // the cores run
	restoreNames                // queries wait for this, so it comes before the work that enters every container
	announceNames               // other hosts learn that the names are complete
	takeQueries                 // of the running containers
	takeInterfaces              // of the previous run
	takeAddresses               // of the previous run, with its services
	followEngines               // new containers are attached
	serveHost                   // the host's own addresses and routes work
	awaitEngines                // the engines know the networks
	enter                       // a newcomer compares itself with the network
	answer                      // the daemon is ready, and answers its user and other hosts
)

// A step starts loops in g, or does work for which the later steps wait.
type step struct {
	stage stage
	run   func(ctx context.Context, g *errgroup.Group)
}

// loop adds a step that starts a loop. If the loop fails, the daemon ends with an error that names its job.
func (p *part) loop(s stage, job string, run func(context.Context) error) {
	p.start(s, func(ctx context.Context, g *errgroup.Group) {
		g.Go(func() error {
			if err := run(ctx); err != nil {
				return fmt.Errorf("%s: %w", job, err)
			}
			return nil
		})
	})
}

// do adds a step for which the later ones wait.
func (p *part) do(s stage, work func(context.Context)) {
	p.start(s, func(ctx context.Context, _ *errgroup.Group) { work(ctx) })
}

// start adds a step of any kind.
func (p *part) start(s stage, run func(context.Context, *errgroup.Group)) {
	p.steps = append(p.steps, step{s, run})
}

// parts is the daemon: its parts in the order in which they were opened.
type parts []*part

// run takes the steps of the stages first to last, in their order.
func (ps parts) run(ctx context.Context, g *errgroup.Group, first, last stage) {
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

func (ps parts) operations() (all []api.Handler) {
	for _, p := range ps {
		all = append(all, p.operations...)
	}
	return all
}

func (ps parts) describe(ctx context.Context, d *api.Description) {
	for _, p := range ps {
		if p.describe != nil {
			p.describe(ctx, d)
		}
	}
}

func (ps parts) metrics() (all []prometheus.Collector) {
	for _, p := range ps {
		all = append(all, p.metrics...)
	}
	return all
}

func (ps parts) warnings(ctx context.Context) (all []string) {
	for _, p := range ps {
		if p.warnings != nil {
			all = append(all, p.warnings(ctx)...)
		}
	}
	return all
}

func (ps parts) reset(ctx context.Context) error {
	var errs []error
	for _, p := range slices.Backward(ps) {
		if p.reset != nil {
			errs = append(errs, p.reset(ctx))
		}
	}
	return errors.Join(errs...)
}

func (ps parts) leave() {
	for _, p := range slices.Backward(ps) {
		if p.leave != nil {
			p.leave()
		}
	}
}

func (ps parts) close() {
	for _, p := range slices.Backward(ps) {
		if p.close != nil {
			p.close()
		}
	}
}
