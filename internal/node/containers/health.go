package containers

import (
	"cmp"
	"context"
	"sync"
	"time"

	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/wait"
	"weave.example/weave/runtime"
)

// A container's health is read, never derived from events: an event only says when to read it again. So lost and reordered events do no
// lasting harm.

// healthPrefix is the key prefix of conditions in the state file. A restarted daemon publishes its names before any engine has answered.
const healthPrefix = "health/"

const (
	// startTimeout is how long a container stays names.New if its engine cannot be asked. An engine runs hooks and plugins before the
	// start, and reveals a health check only after it.
	startTimeout = time.Second
	// killTimeout is how long an engine may take to kill a container whose stop timeout has passed.
	killTimeout = 2 * time.Second
)

// Checks reads the results of health checks from an engine's files, for an engine that may have no service to report them.
type Checks interface {
	// Dir returns the directory with a container's results, or "".
	Dir(runtime.Container) string
	// Read returns the latest result in a directory, or "" if there is none.
	Read(dir string) runtime.Health
	// Watch calls changed with a container's ID whenever Read may have a new result for its directory, until ctx ends. All calls pass the
	// same ctx and changed.
	Watch(ctx context.Context, dir string, changed func(id string))
}

// condition is what is known about the health of a container. The zero value is that of a fit one.
type condition struct {
	Health runtime.Health `json:",omitempty"` // as last read; "" in place of Healthy and Unchecked
	Dir    string         `json:",omitempty"` // see Checks

	passed    bool      // its health was last read as Healthy
	fresh     bool      // its engine is still starting it
	signalled time.Time // when it got its stop signal; zero unless it is expected to end
}

// health returns the dns.Record.Health for a container's names.
func (k condition) health() string {
	switch {
	case !k.signalled.IsZero():
		return string(runtime.Stopping)
	case k.Health == "" && k.fresh:
		return names.New
	}
	return string(k.Health)
}

// read takes over a health, unless that is unknown.
func (k *condition) read(h runtime.Health) {
	if h == "" {
		return
	}
	if k.Health, k.passed = h, h == runtime.Healthy; k.passed || h == runtime.Unchecked {
		k.Health = ""
	}
}

// see takes over what an engine, its hook or its plugin says about a container.
func (k *condition) see(c runtime.Container, checks Checks) {
	k.read(c.Health)
	k.Dir = cmp.Or(checks.Dir(c), k.Dir)
	if c.Started.After(k.signalled) {
		k.signalled = time.Time{}
	}
}

// healths holds the conditions of the containers that have a record.
type healths struct {
	running sync.WaitGroup // counts the goroutines of later

	mu      sync.Mutex
	of      map[string]condition
	ctx     context.Context         // nil unless followHealth runs
	waiting []func(context.Context) // for followHealth
}

// loadHealth restores the conditions. The records must be loaded first.
func (cs *Containers) loadHealth() {
	cs.health.of = map[string]condition{}
	store.Load(cs.Store, healthPrefix, func(id string, k condition) bool {
		if _, known := cs.recordOf(id); !known || !cs.Alive()(id) {
			return false
		}
		if k.Dir != "" {
			if k.Health != runtime.Paused {
				k.read(cs.Checks.Read(k.Dir))
			}
			cs.later(func(ctx context.Context) { cs.watchCheck(ctx, id) })
		}
		cs.health.of[id] = k
		return true
	})
}

// followHealth runs the functions given to later, until ctx ends.
func (cs *Containers) followHealth(ctx context.Context) {
	h := &cs.health
	h.mu.Lock()
	h.ctx = ctx
	for _, do := range h.waiting {
		h.running.Go(func() { do(ctx) })
	}
	h.waiting = nil
	h.mu.Unlock()
	<-ctx.Done()
	h.mu.Lock()
	h.ctx = nil
	h.mu.Unlock()
	h.running.Wait()
}

// later runs do in the background. Its callers cannot wait for an engine: they receive its events, or it waits for them.
func (cs *Containers) later(do func(context.Context)) {
	h := &cs.health
	h.mu.Lock()
	defer h.mu.Unlock()
	if ctx := h.ctx; ctx != nil {
		h.running.Go(func() { do(ctx) })
	} else {
		h.waiting = append(h.waiting, do)
	}
}

// HealthForNames implements names.Host.HealthOf.
func (cs *Containers) HealthForNames(id string) string { return cs.conditionOf(id).health() }

// HealthOf returns the api.Interface.Health of a container.
func (cs *Containers) HealthOf(id string) string { return names.Shown(cs.conditionOf(id).health()) }

// Healthy returns the api.Interface.Healthy of a container.
func (cs *Containers) Healthy(id string) bool {
	k := cs.conditionOf(id)
	return k.passed && k.health() == ""
}

func (cs *Containers) conditionOf(id string) condition {
	cs.health.mu.Lock()
	defer cs.health.mu.Unlock()
	return cs.health.of[id]
}

// setCondition changes and saves a container's condition, and returns it as it was and as it is. A container without a record has none.
func (cs *Containers) setCondition(id string, change func(*condition)) (was, now condition) {
	h := &cs.health
	h.mu.Lock()
	defer h.mu.Unlock()
	was = h.of[id]
	if _, known := cs.recordOf(id); known {
		now = was
		change(&now)
	}
	if now == (condition{}) {
		delete(h.of, id)
	} else {
		h.of[id] = now
	}
	switch {
	case now.Health == was.Health && now.Dir == was.Dir:
	case now.Health == "" && now.Dir == "":
		cs.Store.Keep(store.Save{Key: healthPrefix + id})
	default:
		cs.Store.KeepJSON(healthPrefix+id, now)
	}
	return was, now
}

// changeHealth is like setCondition, and updates the container's names.
func (cs *Containers) changeHealth(ctx context.Context, id string, change func(*condition)) {
	was, now := cs.setCondition(id, change)
	if now.Dir != was.Dir {
		cs.later(func(ctx context.Context) { cs.watchCheck(ctx, id) })
	}
	if now.health() != was.health() {
		_ = cs.Names.Refresh(ctx, id) // fails only when ctx ends
	}
}

// forgetHealth deletes the condition of a container that has ended.
func (cs *Containers) forgetHealth(id string) {
	cs.setCondition(id, func(k *condition) { *k = condition{} })
}

// noteHealth takes over the health of a container that its engine has just described.
func (cs *Containers) noteHealth(ctx context.Context, c runtime.Container) {
	cs.changeHealth(ctx, c.ID, func(k *condition) { k.see(c, cs.Checks); k.fresh = false })
}

// Hooked notes the files and volumes of a container that its engine's hook describes. A plugin does not learn them.
func (cs *Containers) Hooked(ctx context.Context, c runtime.Container) {
	_ = cs.claimHooked(ctx, c) // a claim that must not fail was made before the attach
	if !c.Running {
		return
	}
	cs.later(func(ctx context.Context) { cs.changeHealth(ctx, c.ID, func(k *condition) { k.see(c, cs.Checks) }) })
}

// firstHealth sets the health with which a container's first names are registered. The caller must call registered afterwards. That reads
// the health again, because c may be older than an event that came before the container had a record.
func (cs *Containers) firstHealth(c runtime.Container) (registered func()) {
	var e *Engine
	for _, one := range cs.engines {
		if one.Name == c.Engine || c.Engine == "" && one.RenamesPlugins {
			e = one
		}
	}
	cs.setCondition(c.ID, func(k *condition) {
		*k = condition{Dir: k.Dir, fresh: c.Health == "" && e != nil && runtime.IsEngineID(c.ID)}
		k.see(c, cs.Checks)
	})
	return func() {
		cs.later(func(ctx context.Context) {
			cs.watchCheck(ctx, c.ID)
			inspected := e != nil && e.state.Load().connected && cs.inspectHealth(ctx, e, c.ID).Running
			if c.Health != "" || !inspected && !wait.Sleep(ctx, startTimeout) {
				return
			}
			cs.changeHealth(ctx, c.ID, func(k *condition) { k.fresh = false })
			cs.checkIPv6(ctx, c.ID)
		})
	}
}

// checkHealth reads a container's health after an event. A container that has got its stop signal is Stopping until it ends, or until it
// is clear that the engine does not kill it.
func (cs *Containers) checkHealth(e *Engine, ev runtime.Event) {
	if _, known := cs.recordOf(ev.ID); !known {
		return
	}
	cs.later(func(ctx context.Context) {
		c := cs.inspectHealth(ctx, e, ev.ID)
		if ev.Change != runtime.Signalled || !c.Running || ev.Signal != c.StopSignal {
			return
		}
		cs.changeHealth(ctx, c.ID, func(k *condition) { k.signalled = ev.At; k.see(runtime.Container{Started: c.Started}, cs.Checks) })
		if wait.Sleep(ctx, c.StopTimeout+killTimeout) {
			cs.changeHealth(ctx, c.ID, func(k *condition) {
				if k.signalled.Equal(ev.At) {
					k.signalled = time.Time{}
				}
			})
		}
	})
}

// inspectHealth reads a container's health from its engine. It returns the container, which is not Running if the engine does not answer.
func (cs *Containers) inspectHealth(ctx context.Context, e *Engine, id string) runtime.Container {
	release, err := cs.Hold(ctx, "health "+id) // or an older result could be applied last
	if err != nil {
		return runtime.Container{}
	}
	defer release()
	c, _ := e.client.Inspect(ctx, id) // resync follows if the engine has gone
	if c.Running {
		cs.noteHealth(ctx, c)
	}
	return c
}

// watchCheck follows a container's health check in its engine's files, if it has any.
func (cs *Containers) watchCheck(ctx context.Context, id string) {
	if dir := cs.conditionOf(id).Dir; dir != "" {
		cs.Checks.Watch(ctx, dir, func(id string) { cs.later(func(ctx context.Context) { cs.readCheck(ctx, id) }) })
		cs.readCheck(ctx, id)
	}
}

// readCheck reads the status of a container's health check from its engine's file. That does not tell whether the container is paused.
func (cs *Containers) readCheck(ctx context.Context, id string) {
	release, err := cs.Hold(ctx, "health "+id)
	if err != nil {
		return
	}
	defer release()
	if dir := cs.conditionOf(id).Dir; dir != "" {
		status := cs.Checks.Read(dir)
		cs.changeHealth(ctx, id, func(k *condition) {
			if k.Health != runtime.Paused {
				k.read(status)
			}
		})
	}
}

// forgetPauses ends the pauses of an engine's containers. Without its service they could be resumed unnoticed.
func (cs *Containers) forgetPauses(ctx context.Context, e *Engine) {
	for _, id := range cs.RecordedBy(e.Name) {
		if k := cs.conditionOf(id); k.Health == runtime.Paused {
			cs.changeHealth(ctx, id, func(k *condition) { k.read(runtime.Unchecked) })
			cs.readCheck(ctx, id)
		}
	}
}
