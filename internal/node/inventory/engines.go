package inventory

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/left"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/failure"
)

// Engines lists the engines that are in use.
type Engines []*Engine

// OpenEngines creates the clients of the configured engines. A daemon that continues an earlier one starts even without an engine that was
// requested by name.
func OpenEngines(cfg config.Config, continues bool, log *slog.Logger) (all Engines, _ error) {
	for _, kind := range config.Engines {
		endpoint := cfg.Engines.Endpoint(kind.Name)
		if endpoint == "" {
			continue
		}
		switch client, err := kind.Open(kind.Name, endpoint); {
		case err == nil:
			all = append(all, NewEngine(kind, endpoint, client, cfg, log))
		case cfg.Engines.Auto || continues:
			failure.Note(log, err, "cannot use a container engine, so its containers cannot join; correct its endpoint, and launch weave again", "engine", kind.Name)
		default:
			return nil, fmt.Errorf("container engine %s at %s: %w", kind.Name, endpoint, err)
		}
	}
	return all, nil
}

func (all Engines) find(match func(*Engine) bool) *Engine {
	if i := slices.IndexFunc(all, match); i >= 0 {
		return all[i]
	}
	return nil
}

// Named returns the engine with this name, or nil if it is not in use.
func (all Engines) Named(name string) *Engine {
	return all.find(func(e *Engine) bool { return e.Name == name })
}

// Of is like Named for the engine in a container's record. A network plugin does not reveal its engine, so that may be "".
func (all Engines) Of(name string) *Engine {
	return all.find(func(e *Engine) bool { return e.Name == name || name == "" && e.RenamesPlugins })
}

// Leasing returns the engine that reveals its containers late, or nil.
func (all Engines) Leasing() *Engine { return all.find(func(e *Engine) bool { return e.Leases }) }

// RestartCommand returns the quoted command that restarts a container. It then restarts those residents of its namespace that would stay
// behind in it.
func (all Engines) RestartCommand(engine, name string, residents []left.Resident) string {
	e := all.Of(engine)
	if e == nil {
		return "its engine's command to restart it"
	}
	words := []string{e.Name, "restart", name}
	for _, r := range residents {
		if r.Joins && r.InfraID == "" && r.Name != name {
			words = append(words, r.Name)
		}
	}
	return "'" + strings.Join(words, " ") + "'"
}

// Describe adds the engines and their problems to the host's description. An engine that was not requested by name is a problem only while
// it has containers in the network.
func (all Engines) Describe(d *api.Description, containers func(engine string) []string) {
	for _, e := range all {
		s := e.state.Load()
		missed := !s.connected && !s.optional && (!e.auto || len(containers(e.Name)) > 0)
		if e.hidden(s) && !missed {
			continue
		}
		d.Runtime = cmp.Or(d.Runtime, new(api.Runtime))
		d.Runtime.Engines = append(d.Runtime.Engines, api.Engine{
			Name: e.Name, Endpoint: e.endpoint, Connected: s.connected, Version: s.version, Reason: s.reason, Optional: s.optional,
		})
		if missed {
			d.AddProblems(api.ProblemEngine, fmt.Sprintf("%s is not reachable at %s: %s", e.Name, e.endpoint, s.reason))
		}
	}
}
