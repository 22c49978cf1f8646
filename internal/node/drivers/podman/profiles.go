package podman

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime"
)

const (
	inspectTimeout = time.Minute // Podman waits for the end of each container's start
	inspectBatch   = 256         // containers for one command
)

// Profiles asks Podman's command for the images and exposed ports of containers. Neither a hook nor a plugin learns them.
type Profiles struct {
	Residents *inventory.Residents
	// Needed reports whether a host shows them, and no service tells. Each start of a container would otherwise cost a process in vain.
	Needed  func() bool
	Changed <-chan struct{} // signals that Needed or the attached containers may have changed
	Inspect func(ctx context.Context, ids ...string) ([]runtime.Container, error)
	// Unchecked is called with each container that has no health check, which need not wait for one then. The results of checks come from files.
	Unchecked func(context.Context, runtime.Container)
	Log       *slog.Logger

	asked map[string]int // the PIDs of the containers that Podman was asked about, by ID
}

// Run completes the residents until ctx ends.
func (p *Profiles) Run(ctx context.Context) error {
	p.asked = map[string]int{}
	failure.Supervise(ctx, p.Log, p.follow, "cannot read the exposed ports of Podman's containers, so discovery lacks them; start Podman's service")
	return nil
}

func (p *Profiles) follow(ctx context.Context) error {
	for {
		if p.Needed() {
			if err := p.complete(ctx); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-p.Changed:
		}
	}
}

// complete asks once about each run of an attached container that has no image.
func (p *Profiles) complete(ctx context.Context) error {
	lacking := map[string]int{}
	var due []string
	for _, r := range p.Residents.All() {
		if r.Engine != config.EnginePodman || r.Image != "" || p.Residents.OwnerOf(r.ID) == "" {
			continue
		}
		lacking[r.ID] = r.PID
		if p.asked[r.ID] != r.PID {
			due = append(due, r.ID)
		}
	}
	maps.DeleteFunc(p.asked, func(id string, pid int) bool { return lacking[id] != pid })
	for ids := range slices.Chunk(due, inspectBatch) {
		limited, cancel := context.WithTimeout(ctx, inspectTimeout)
		found, err := p.Inspect(limited, ids...)
		cancel()
		if err != nil {
			return err
		}
		for _, id := range ids {
			p.asked[id] = lacking[id]
		}
		for _, c := range found {
			if c.Running {
				p.Residents.Put(c)
			}
			if c.Health == runtime.Unchecked {
				p.Unchecked(ctx, c)
			}
		}
	}
	return nil
}
