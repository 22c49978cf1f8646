package inventory

import (
	"cmp"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"

	"weave.example/weave/internal/api/left"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/filter"
)

// Residents holds the running containers of this host.
type Residents struct {
	ports    *ports.Ports
	run      string
	log      *slog.Logger
	onChange []func(ids ...string)
	onPut    []func(id string)
	policed  atomic.Bool

	mu      sync.Mutex
	reset   bool // no more files are written
	unsaved bool // a file could not be written
	byID    map[string]left.Resident
	space   map[runtime.Identity][]string // IDs
	joiners []runtime.Container           // by ID; replaced as a whole
}

// OpenResidents loads the containers that are recorded in the socket's directory run.
func OpenResidents(ps *ports.Ports, run string, log *slog.Logger) *Residents {
	t := &Residents{ports: ps, run: run, log: log, byID: map[string]left.Resident{}, space: map[runtime.Identity][]string{}}
	t.joiners = left.Joiners(run)
	t.Load()
	return t
}

// OnChange subscribes to the changes in shared namespaces. f gets the IDs of the owner and of all containers there. OnChange must be called
// before any loop runs.
func (t *Residents) OnChange(f func(ids ...string)) { t.onChange = append(t.onChange, f) }

// OnPut subscribes to the containers that have come or changed, even alone in their namespaces. It must be called before any loop runs.
func (t *Residents) OnPut(f func(id string)) { t.onPut = append(t.onPut, f) }

// changed announces that r has come, gone or changed.
func (t *Residents) changed(r left.Resident) {
	ids := []string{r.ID}
	for _, other := range t.In(r.Namespace) {
		ids = append(ids, other.ID)
	}
	if owner := t.ports.OwnerIn(r.Namespace); owner != "" {
		ids = append(ids, owner)
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	if len(ids) == 1 {
		return
	}
	for _, f := range t.onChange {
		f(ids...)
	}
}

// Load adds the containers that only a file has reported.
func (t *Residents) Load() {
	for _, r := range left.Residents(t.run, func(id string) bool { return !t.Has(id) }) {
		if r.Down {
			t.put(r)
			continue
		}
		now, err := t.ports.ResolvePID(r.PID)
		reused, certain := r.Namespace.Reused(now)
		if err != nil || now.ID != r.Namespace.ID || reused && certain {
			left.ForgetResident(t.run, r.ID)
			continue
		}
		r.Namespace = now
		t.put(r)
	}
}

// Put adds a running container, unless it is in the host's namespace. For a known one it takes over the name, and what was unknown.
func (t *Residents) Put(c runtime.Container) {
	if t == nil {
		return
	}
	if namespace, err := t.ports.ResolvePID(c.PID); err == nil {
		t.put(left.ResidentOf(c, namespace))
	}
}

func (t *Residents) put(r left.Resident) {
	t.mu.Lock()
	was, known := t.byID[r.ID]
	if known && r.Down { // an outdated file
		r = was
	}
	if known && was.Namespace == r.Namespace {
		r = updated(was, r)
	}
	if infra, has := t.byID[r.InfraID]; has && r.Joins { // its own hook does not reveal that
		infra.Infra = true
		t.set(infra)
	}
	r.Infra = r.Infra || slices.ContainsFunc(t.space[r.Namespace.ID], func(id string) bool { return t.byID[id].InfraID == r.ID })
	changed := t.set(r)
	t.mu.Unlock()
	if known && was.Namespace.ID != r.Namespace.ID {
		t.changed(was)
	}
	if changed {
		t.changed(r)
		for _, f := range t.onPut {
			f(r.ID)
		}
	}
}

// updated returns was with the news in a later report of the same run. Only a hook knows the annotations, and the name of an infra
// container's pod.
func updated(was, now left.Resident) left.Resident {
	if was.Labels[filter.UnknownLabel] != "" {
		was.Labels = now.Labels
	}
	if !now.Infra || was.Name == was.ID {
		was.Name = now.Name
	}
	if now.Image != "" {
		was.Image = now.Image
		was.Exposed = now.Exposed
		was.Started = now.Started
	}
	was.Infra = was.Infra || now.Infra
	was.Dir = cmp.Or(was.Dir, now.Dir)
	return was
}

// set stores r, and reports whether that is a change. t.mu must be held.
func (t *Residents) set(r left.Resident) bool {
	if reflect.DeepEqual(t.byID[r.ID], r) {
		return false
	}
	t.unlist(r.ID)
	t.byID[r.ID] = r
	t.space[r.Namespace.ID] = append(t.space[r.Namespace.ID], r.ID)
	if t.reset {
		return true
	}
	if err := r.Save(t.run); err != nil {
		t.noteSaved(err)
	}
	return true
}

// noteSaved records that a file could not be written, or with nil that all have been. t.mu must be held.
func (t *Residents) noteSaved(err error) {
	t.unsaved = err != nil
	failure.Note(t.log, err, "cannot record the running containers; after a restart, weave knows them only once their engine answers")
}

// Resave writes all files again, if one could not be written.
func (t *Residents) Resave() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.unsaved || t.reset {
		return
	}
	err := left.SaveJoiners(t.run, t.joiners)
	for _, r := range t.byID {
		err = cmp.Or(err, r.Save(t.run))
	}
	t.noteSaved(err)
}

// unlist takes a container out of the maps. t.mu must be held.
func (t *Residents) unlist(id string) {
	at := t.byID[id].Namespace.ID
	delete(t.byID, id)
	t.space[at] = slices.DeleteFunc(t.space[at], func(other string) bool { return other == id })
	if len(t.space[at]) == 0 {
		delete(t.space, at)
	}
}

// Delete removes a container, unless it has restarted since r was read.
func (t *Residents) Delete(r left.Resident) {
	t.mu.Lock()
	same := t.byID[r.ID].Namespace == r.Namespace
	if same {
		t.unlist(r.ID)
		left.ForgetResident(t.run, r.ID)
	}
	t.mu.Unlock()
	if same {
		t.changed(r)
	}
}

// Retire is like Delete, but keeps the container as Down until it runs again.
func (t *Residents) Retire(r left.Resident) {
	t.mu.Lock()
	r.Down = true
	changed := t.byID[r.ID].Namespace == r.Namespace && t.set(r)
	t.mu.Unlock()
	if changed {
		t.changed(r)
	}
}

// Reset deletes the files for good.
func (t *Residents) Reset() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.reset = true
	return left.ForgetResidents(t.run)
}

// SetPoliced says whether the network has a policy that denies. The files have that when SetPoliced returns.
func (t *Residents) SetPoliced(policed bool) {
	if t.policed.Swap(policed) != policed {
		t.NotePoliced()
	}
}

// NotePoliced notes for the hook in which namespaces a policy holds.
func (t *Residents) NotePoliced() {
	for _, was := range t.All() {
		attached := t.ports.OwnerIn(was.Namespace) != ""
		t.mu.Lock()
		r, known := t.byID[was.ID]
		if policed := attached && t.policed.Load(); known && r.Policed != policed {
			r.Policed = policed
			t.set(r)
		}
		t.mu.Unlock()
	}
}

// Get returns a container, which may have ended.
func (t *Residents) Get(id string) (r left.Resident, known bool) {
	if t == nil {
		return r, false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	r, known = t.byID[id]
	return r, known
}

// Has reports whether Get knows a container that is not Down.
func (t *Residents) Has(id string) bool {
	r, known := t.Get(id)
	return known && !r.Down
}

// All returns what Get does for all containers.
func (t *Residents) All() []left.Resident {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.byID))
}

// In returns the containers that run in a namespace, by name.
func (t *Residents) In(namespace runtime.Target) []left.Resident { return t.others(namespace, "") }

// others is like In without the container that has an ID.
func (t *Residents) others(namespace runtime.Target, id string) (all []left.Resident) {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	for _, other := range t.space[namespace.ID] {
		if other != id && !t.byID[other].Down {
			all = append(all, t.byID[other])
		}
	}
	t.mu.Unlock()
	all = slices.DeleteFunc(all, func(r left.Resident) bool { return !t.ports.StillRunning(r.Namespace) })
	slices.SortFunc(all, func(a, b left.Resident) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return all
}

// Beside returns the other containers that run in the namespace of a container or an owner, by name.
func (t *Residents) Beside(id string) []left.Resident {
	if t == nil {
		return nil
	}
	for _, p := range t.ports.Of(id) {
		if !p.Unplaced() {
			return t.others(p.Target, id)
		}
	}
	if r, known := t.Get(id); known {
		return t.others(r.Namespace, id)
	}
	return nil
}

// OwnerOf returns the owner ID of the interfaces in a container's namespace, or "".
func (t *Residents) OwnerOf(id string) string {
	if r, known := t.Get(id); known && !r.Down {
		return t.ports.OwnerIn(r.Namespace)
	}
	return ""
}

// Incomplete reports whether a container of a pod is Down. id is that of the pod's infra container, or of a member.
func (t *Residents) Incomplete(id string) bool {
	r, known := t.Get(id)
	if !known {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(t.space[r.Namespace.ID], func(other string) bool {
		return t.byID[other].Down && t.byID[other].InfraID == cmp.Or(r.InfraID, r.ID)
	})
}
