package names

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/api/left"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
)

// healthPrefix is the key prefix of conditions in the state file. A restarted daemon publishes its names before any engine has answered.
const healthPrefix = "health/"

const (
	// startTimeout is how long a container stays HealthNew if its engine cannot be asked. An engine runs hooks and plugins before the
	// start, and reveals a health check only after it.
	startTimeout = time.Second
	// slowestStart is how long such a start may take on a busy host.
	slowestStart = 32 * time.Second
	// killTimeout is how long an engine may take to kill a container whose stop timeout has passed.
	killTimeout = 2 * time.Second
)

// HealthChecks reads the results of health checks from an engine's files, for an engine that may have no service to report them.
type HealthChecks interface {
	// Dir returns the directory with a container's results, or "".
	Dir(runtime.Container) string
	// Read returns the latest result in a directory, or "" before the first check.
	Read(dir string) runtime.Health
	// Watch calls changed with a container's ID whenever Read may have a new result for its directory, until ctx ends. All calls pass the
	// same ctx and changed.
	Watch(ctx context.Context, dir string, changed func(id string))
	// Wait returns once the watches have ended.
	Wait()
}

// condition is what is known about the health of a container. The zero value is that of a fit one.
type condition struct {
	Health runtime.Health `json:",omitempty"` // as last read; "" in place of Healthy and Unchecked
	Dir    string         `json:",omitempty"` // see HealthChecks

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
		return HealthNew
	}
	return string(k.Health)
}

// read takes over a health, unless that is unknown.
func (k *condition) read(h runtime.Health) {
	if h == "" {
		return
	}
	k.Health = h
	k.passed = h == runtime.Healthy
	if k.passed || h == runtime.Unchecked {
		k.Health = ""
	}
}

// see takes over what an engine, its hook or its plugin says about a container.
func (k *condition) see(c runtime.Container, checks HealthChecks) {
	k.read(c.Health)
	k.Dir = cmp.Or(checks.Dir(c), k.Dir)
	if c.Started.After(k.signalled) {
		k.signalled = time.Time{}
	}
}

// HealthConfig holds the dependencies of a HealthMonitor.
type HealthConfig struct {
	Store     *store.Store
	Records   *inventory.Records
	Residents *inventory.Residents
	Ports     *ports.Ports
	Engines   inventory.Engines
	Checks    HealthChecks
}

// A HealthMonitor holds the conditions of the containers that have a record, or run in an attached namespace.
type HealthMonitor struct {
	HealthConfig
	onChange []func(ctx context.Context, id string) error
	running  sync.WaitGroup // counts the goroutines of later

	mu      sync.Mutex
	of      map[string]condition
	ctx     context.Context         // nil unless Run runs
	waiting []func(context.Context) // for Run
}

// openHealth restores the conditions of the containers that are still attached.
func openHealth(cfg HealthConfig) *HealthMonitor {
	m := &HealthMonitor{HealthConfig: cfg, of: map[string]condition{}}
	store.Load(m.Store, healthPrefix, func(id string, k condition) bool {
		if r, _ := m.Records.Get(id); !m.Ports.Has(r.Owner) && m.Residents.OwnerOf(id) == "" {
			return false
		}
		if k.Dir != "" {
			if k.Health != runtime.Paused {
				k.read(m.Checks.Read(k.Dir))
			}
			m.later(func(ctx context.Context) { m.watchCheck(ctx, id) })
		}
		m.of[id] = k
		return true
	})
	m.Records.OnChange(func(id string) {
		if !m.attached(id) {
			m.Forget(id)
		}
	})
	if m.Residents != nil {
		m.Residents.OnChange(func(ids ...string) { m.later(func(ctx context.Context) { m.announce(ctx, ids...) }) })
	}
	return m
}

// OnChange subscribes to the changes of ForNames and State. f may fail only when its context ends. OnChange must be called before Run.
func (m *HealthMonitor) OnChange(f func(ctx context.Context, id string) error) {
	m.onChange = append(m.onChange, f)
}

// Run runs the functions given to later, until ctx ends.
func (m *HealthMonitor) Run(ctx context.Context) error {
	m.mu.Lock()
	m.ctx = ctx
	for _, do := range m.waiting {
		m.running.Go(func() { do(ctx) })
	}
	m.waiting = nil
	m.mu.Unlock()
	<-ctx.Done()
	m.mu.Lock()
	m.ctx = nil
	m.mu.Unlock()
	m.running.Wait()
	return nil
}

// later runs do in the background. Its callers cannot wait for an engine: they receive its events, or it waits for them.
func (m *HealthMonitor) later(do func(context.Context)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if ctx := m.ctx; ctx != nil {
		m.running.Go(func() { do(ctx) })
	} else {
		m.waiting = append(m.waiting, do)
	}
}

// ForNames implements ServerConfig.HealthOf.
func (m *HealthMonitor) ForNames(id string) string { return m.combined(id) }

// Of returns the api.Interface.Health of a container.
func (m *HealthMonitor) Of(id string) string { return ShownHealth(m.combined(id)) }

// Healthy returns the api.Interface.Healthy of a container.
func (m *HealthMonitor) Healthy(id string) bool {
	passed := func(r left.Resident) bool { return m.conditionOf(r.ID).passed }
	return m.combined(id) == "" && (m.conditionOf(id).passed || slices.ContainsFunc(m.podMates(id), passed))
}

// State is like ForNames, but tells the two kinds of fit containers apart.
func (m *HealthMonitor) State(id string) string {
	if m.Healthy(id) {
		return string(runtime.Healthy)
	}
	return cmp.Or(m.combined(id), string(runtime.Unchecked))
}

func (m *HealthMonitor) conditionOf(id string) condition {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.of[id]
}

// setCondition changes and saves a container's condition, and returns it as it was and as it is. Only an attached container has one.
func (m *HealthMonitor) setCondition(id string, change func(*condition)) (was, now condition) {
	m.mu.Lock()
	defer m.mu.Unlock()
	was = m.of[id]
	if m.attached(id) {
		now = was
		change(&now)
	}
	if now == (condition{}) {
		delete(m.of, id)
	} else {
		m.of[id] = now
	}
	switch {
	case now.Health == was.Health && now.Dir == was.Dir:
	case now.Health == "" && now.Dir == "":
		m.Store.Keep(store.Save{Key: healthPrefix + id})
	default:
		m.Store.KeepJSON(healthPrefix+id, now)
	}
	return was, now
}

// change is like setCondition, and tells the subscribers.
func (m *HealthMonitor) change(ctx context.Context, id string, change func(*condition)) {
	was, now := m.setCondition(id, change)
	if now.Dir != was.Dir {
		m.later(func(ctx context.Context) { m.watchCheck(ctx, id) })
	}
	if now.health() != was.health() || now.passed != was.passed {
		m.announce(ctx, m.household(id)...)
	}
}

// Forget deletes the condition of a container that has ended.
func (m *HealthMonitor) Forget(id string) {
	m.setCondition(id, func(k *condition) { *k = condition{} })
}

// Note takes over the health of a container that its engine has just described.
func (m *HealthMonitor) Note(ctx context.Context, c runtime.Container) {
	m.change(ctx, c.ID, func(k *condition) { k.see(c, m.Checks); k.fresh = false })
}

// Hooked notes the files of a container that its engine's hook describes. A plugin does not learn them.
func (m *HealthMonitor) Hooked(c runtime.Container) {
	if !c.Running {
		return
	}
	m.later(func(ctx context.Context) { m.change(ctx, c.ID, func(k *condition) { k.see(c, m.Checks) }) })
}

// Begin sets the health with which a container's first names are registered. The caller must call registered afterwards. That reads
// the health again, because c may be older than an event that came before the container had a record. If the engine is still starting
// the container, started is called once that is over. If the engine cannot tell, started is called again at growing intervals.
func (m *HealthMonitor) Begin(c runtime.Container, started func(ctx context.Context, id string)) (registered func()) {
	e := m.Engines.Of(c.Engine)
	m.setCondition(c.ID, func(k *condition) {
		*k = condition{Dir: k.Dir, fresh: c.Health == "" && e != nil && runtime.IsEngineID(c.ID)}
		k.see(c, m.Checks)
	})
	return func() {
		m.later(func(ctx context.Context) {
			m.watchCheck(ctx, c.ID)
			m.announce(ctx, m.household(c.ID)[1:]...)
			inspected := e.Connected() && m.inspect(ctx, e, c.ID).Running
			if c.Health != "" || !inspected && !wait.Sleep(ctx, startTimeout) {
				return
			}
			m.change(ctx, c.ID, func(k *condition) { k.fresh = false })
			started(ctx, c.ID)
			if inspected || !runtime.IsEngineID(c.ID) {
				return
			}
			for pause := startTimeout; pause <= slowestStart/2 && wait.Sleep(ctx, pause) && m.attached(c.ID); pause *= 2 {
				started(ctx, c.ID)
			}
		})
	}
}

// Check reads a container's health after an event. A container that has got its stop signal is Stopping until it ends, or until it
// is clear that the engine does not kill it.
func (m *HealthMonitor) Check(e *inventory.Engine, ev runtime.Event) {
	if !m.attached(ev.ID) {
		return
	}
	m.later(func(ctx context.Context) {
		c := m.inspect(ctx, e, ev.ID)
		if ev.Change != runtime.Signalled || !c.Running || ev.Signal != c.StopSignal {
			return
		}
		m.change(ctx, c.ID, func(k *condition) { k.signalled = ev.At; k.see(runtime.Container{Started: c.Started}, m.Checks) })
		if wait.Sleep(ctx, c.StopTimeout+killTimeout) {
			m.change(ctx, c.ID, func(k *condition) {
				if k.signalled.Equal(ev.At) {
					k.signalled = time.Time{}
				}
			})
		}
	})
}

// inspect reads a container's health from its engine. It returns the container, which is not Running if the engine does not answer.
func (m *HealthMonitor) inspect(ctx context.Context, e *inventory.Engine, id string) runtime.Container {
	release, err := m.Records.Hold(ctx, "health "+id) // or an older result could be applied last
	if err != nil {
		return runtime.Container{}
	}
	defer release()
	c, _ := e.Client().Inspect(ctx, id) // a new list follows if the engine has gone
	if c.Running {
		m.Note(ctx, c)
	}
	return c
}

// watchCheck follows a container's health check in its engine's files, if it has any.
func (m *HealthMonitor) watchCheck(ctx context.Context, id string) {
	if dir := m.conditionOf(id).Dir; dir != "" {
		m.Checks.Watch(ctx, dir, func(id string) { m.later(func(ctx context.Context) { m.readCheck(ctx, id) }) })
		m.readCheck(ctx, id)
	}
}

// readCheck reads the status of a container's health check from its engine's file. The file does not show a pause.
func (m *HealthMonitor) readCheck(ctx context.Context, id string) {
	release, err := m.Records.Hold(ctx, "health "+id)
	if err != nil {
		return
	}
	defer release()
	if dir := m.conditionOf(id).Dir; dir != "" {
		status := m.Checks.Read(dir)
		m.change(ctx, id, func(k *condition) {
			if k.Health != runtime.Paused {
				k.read(status)
			}
		})
	}
}

// ForgetPauses ends the pauses of an engine's containers. Without its service they could be resumed unnoticed.
func (m *HealthMonitor) ForgetPauses(ctx context.Context, e *inventory.Engine) {
	ids := m.Records.OfEngine(e.Name)
	for _, r := range m.Residents.All() {
		if r.Engine == e.Name {
			ids = append(ids, r.ID)
		}
	}
	for _, id := range ids {
		if k := m.conditionOf(id); k.Health == runtime.Paused {
			m.change(ctx, id, func(k *condition) { k.read(runtime.Unchecked) })
			m.readCheck(ctx, id)
		}
	}
}

// Last returns the health that was last read of a container.
func (m *HealthMonitor) Last(id string) runtime.Health {
	return cmp.Or(m.conditionOf(id).Health, runtime.Unchecked)
}
