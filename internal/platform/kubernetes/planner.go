package kubernetes

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/wait"
)

const (
	// apiTimeout is how long a node with a saved plan waits for the API server.
	apiTimeout = 5 * time.Second
	apiRetry   = 2 * time.Second
)

// Planner gets the plan that a daemon starts with.
type Planner struct {
	Cluster *Cluster
	Cache   Cache
	Probe   *Probe
	Log     *slog.Logger
	Wanted  netip.Prefix // the range that the user chose, if valid

	saved *Plan // the saved plan that First returned because the API server was unavailable
}

// First gets the plan from the API server. If the server is unavailable, a node that has run before uses its last plan; a new node waits.
func (p *Planner) First(ctx context.Context) (Plan, error) {
	defer p.Probe.Set("api", "")
	last, known := p.Cache.Plan()
	asking, cancel := context.WithCancel(ctx)
	defer cancel()
	if known {
		defer time.AfterFunc(apiTimeout, cancel).Stop()
	}
	plan, err := p.fetch(asking, func(err error) {
		if p.Probe.Set("api", "waiting for the API server: "+err.Error()) {
			p.Log.Warn("waiting for the API server", "err", err)
		}
	})
	switch {
	case ctx.Err() != nil:
		return Plan{}, ctx.Err()
	case unavailable(err):
		p.Log.Warn("cannot reach the API server; using the nodes and the range of the last start", "err", err)
		p.saved = &last
		return last, nil
	}
	if err == nil {
		p.save(ctx, plan)
	}
	p.noteIgnored(ctx)
	return plan, err
}

// noteIgnored makes the ConfigMap's settings without effect a failure, until they are corrected or ctx ends.
func (p *Planner) noteIgnored(ctx context.Context) {
	var ignored error
	check := func() error {
		limited, cancel := context.WithTimeout(ctx, apiTimeout)
		defer cancel()
		switch why, err := p.Cluster.Ignored(limited, p.Wanted); {
		case err != nil: // the last answer holds
		case len(why) == 0:
			ignored = nil
		default:
			ignored = errors.New(strings.Join(why, "; "))
		}
		return ignored
	}
	_ = failure.Try(ctx, p.Log, check, "a setting in the ConfigMap "+mapName+" has no effect")
}

// save saves a plan. It keeps trying until ctx ends.
func (p *Planner) save(ctx context.Context, plan Plan) {
	_ = failure.Try(ctx, p.Log, func() error { return p.Cache.savePlan(plan) },
		"cannot save the cluster's nodes and ranges, so this node needs the API server to start again")
}

// Outdated reports whether First returned a saved plan whose ranges the cluster no longer has. It waits for the API server.
func (p *Planner) Outdated(ctx context.Context) bool {
	last := p.saved
	if last == nil {
		return false
	}
	for ; ; wait.Sleep(ctx, pollInterval) {
		now, err := p.fetch(ctx, func(error) {})
		if ctx.Err() != nil {
			return false
		}
		failure.Note(p.Log, err, "cannot read the cluster's address ranges, so those of the last start stay in use")
		if err == nil {
			p.save(ctx, now)
			return now.Range != last.Range || now.Part != last.Part || now.V6() != last.V6()
		}
	}
}

// fetch gets a plan. While the API server is unavailable, it calls onRetry and retries until ctx ends.
func (p *Planner) fetch(ctx context.Context, onRetry func(error)) (Plan, error) {
	for {
		plan, err := p.Cluster.Plan(ctx, p.Wanted)
		if !unavailable(err) || ctx.Err() != nil {
			return plan, err
		}
		onRetry(err)
		if !wait.Sleep(ctx, apiRetry) {
			return plan, err
		}
	}
}

// Cache is a directory in which a node caches the cluster's state, so that it can start without the API server.
type Cache struct{ Dir string }

const (
	planFile  = "plan.json"
	nodesFile = "nodes.json"
)

// savePlan saves p.
func (m Cache) savePlan(p Plan) error { return m.save(planFile, p) }

// Plan returns the last saved plan, if any.
func (m Cache) Plan() (p Plan, known bool) {
	return p, m.load(planFile, &p) == nil && p.Range.IsValid()
}

// nodes returns the names of all nodes ever seen.
func (m Cache) nodes() map[string]bool {
	seen := map[string]bool{}
	if m.load(nodesFile, &seen) != nil {
		return map[string]bool{}
	}
	return seen
}

// Remove deletes the directory.
func (m Cache) Remove() error { return os.RemoveAll(m.Dir) }

func (m Cache) load(name string, into any) error {
	text, err := os.ReadFile(filepath.Join(m.Dir, name))
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}

func (m Cache) save(name string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	path := filepath.Join(m.Dir, name)
	return errors.Join(os.MkdirAll(m.Dir, 0o700), os.WriteFile(path+".new", text, 0o600), os.Rename(path+".new", path))
}
