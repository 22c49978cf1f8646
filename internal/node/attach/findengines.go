package attach

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/filter"
)

// An inspector is Engine.Inspect or Engine.Recall.
type inspector func(e *inventory.Engine, ctx context.Context, ref string) (runtime.Container, error)

// askEngines looks ref up in the engines, which take even one character for the start of an ID. asked summarizes their negative answers
// for the user; it is "" if no engine was asked.
func (f *Finder) askEngines(ctx context.Context, ref string, inspect inspector) (found []meaning, asked string) {
	only, rest, named := strings.Cut(ref, ":")
	var answers []string
	for _, e := range f.Engines {
		e.AwaitAttempt(ctx)
		if !e.Expected() {
			continue
		}
		look := ref
		if named {
			look = rest
			if only != e.Name {
				continue
			}
		}
		var c runtime.Container
		var err error
		if e.Connected() || e.NoService == nil {
			c, err = inspect(e, ctx, look)
		} else if c, err = f.attachedAs(e, look); err != nil {
			answers = append(answers, e.Advice(look))
			continue
		}
		switch {
		case errors.Is(err, runtime.ErrNoContainer):
			answers = append(answers, "asked "+e.Name)
		case err != nil:
			answers = append(answers, err.Error())
		default:
			found = append(found, meaning{ID: c.ID, Name: c.Name, container: &c})
		}
	}
	return found, strings.Join(answers, "; ")
}

// attachedAs finds a container that the engine's hook has attached. It uses only the records, so it works while the service is down.
func (f *Finder) attachedAs(e *inventory.Engine, ref string) (runtime.Container, error) {
	id := f.recorded(e.Name, ref)
	if r, ok := f.Records.Get(id); ok {
		at, _ := f.Ports.InDefault(r.Owner)
		if pid, err := strconv.Atoi(at.Target.Text); err == nil {
			return runtime.Container{ID: id, Name: r.Name, Engine: r.Engine, Labels: r.Labels, Running: true, PID: pid}, nil
		}
	}
	return runtime.Container{}, runtime.ErrNoContainer
}

// recorded returns the ID of an engine's attached container that ref means, or "". The records do not know the engine's other containers,
// which a short ref may mean, so the start of an ID counts only from inventory.ShownID digits.
func (f *Finder) recorded(engine, ref string) string {
	ids, _ := directory.Choose(ref, inventory.ShownID, f.Records.OfEngine(engine), func(id string) directory.Entry {
		if r, _ := f.Records.Get(id); f.Ports.Has(cmp.Or(r.Owner, id)) {
			return directory.Entry{ID: id, Name: r.Name}
		}
		return directory.Entry{}
	})
	if len(ids) == 0 {
		return ""
	}
	return ids[0]
}

// ListRunning returns the engines' running containers that a name, an alias, a service or an ID means, whether they are attached or not.
func (f *Finder) ListRunning(ctx context.Context, text string) api.RunningContainers {
	all, unasked := f.running(ctx, text)
	found := api.RunningContainers{Unasked: unasked}
	for _, c := range all {
		one := api.RunningContainer{Name: c.Name, Engine: c.Engine, OnHost: c.OnHost()}
		if t, err := f.Ports.ResolvePID(c.PID); err == nil {
			one.Owner = f.Ports.OwnerIn(t)
		}
		found.Containers = append(found.Containers, one)
	}
	return found
}

// running returns the containers of ListRunning, and the engines that could not be asked.
func (f *Finder) running(ctx context.Context, text string) (all []runtime.Container, unasked []string) {
	for _, e := range f.Engines {
		if e.ConnectNow(ctx, inventory.InspectTimeout) {
			if list, err := e.Client().List(ctx); err == nil {
				all = append(all, list...)
				continue
			}
		}
		if e.Expected() {
			unasked = append(unasked, e.Name)
		}
	}
	all, _ = directory.Choose(text, directory.MinIDPrefix, all, func(c runtime.Container) directory.Entry {
		aliases := slices.Clone(c.Aliases)
		for _, e := range c.Endpoints {
			aliases = append(aliases, e.Aliases...)
		}
		service, _ := (&filter.Endpoint{Labels: c.Labels}).Service("")
		return directory.Entry{ID: c.ID, Name: c.Name, Names: aliases, Service: service}
	})
	return all, unasked
}
