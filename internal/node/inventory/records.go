package inventory

import (
	"context"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"

	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
)

// prefix begins the keys of records in the state file.
const prefix = "container/"

// Records are the records of this host's containers.
type Records struct {
	holds
	store    *store.Store
	onChange []func(ownerID string)
	previews sync.Map // a runtime.Container by the ID of an endpoint
	host     atomic.Pointer[[]HostInterface]

	mu   sync.Mutex
	byID map[string]Record
}

// OpenRecords loads the records.
func OpenRecords(st *store.Store) *Records {
	rs := &Records{store: st, byID: map[string]Record{}, held: map[string]*hold{}}
	store.Load(st, prefix, func(id string, r Record) bool {
		rs.byID[id] = r
		return true
	})
	return rs
}

// OnChange subscribes to the changes of records, previews and the host's interfaces. f must not change records. OnChange must be called before any
// loop runs.
func (rs *Records) OnChange(f func(ownerID string)) { rs.onChange = append(rs.onChange, f) }

func (rs *Records) changed(id string) {
	for _, f := range rs.onChange {
		f(id)
	}
}

// peek is like Get without the copy.
func (rs *Records) peek(id string) (Record, bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r, known := rs.byID[id]
	return r, known
}

// Get returns a copy of a container's record.
func (rs *Records) Get(id string) (Record, bool) {
	r, known := rs.peek(id)
	return r.clone(), known
}

// Put stores a record, also if the disk fails. The allocator has already made its addresses durable.
func (rs *Records) Put(id string, r Record) { rs.Update(id, func(old *Record) { *old = r.clone() }) }

// Update is like Put for an atomic change. An unknown container begins with the zero Record.
func (rs *Records) Update(id string, change func(*Record)) {
	defer rs.lock(id)()
	was, known := rs.peek(id)
	now := was.clone()
	change(&now)
	if known && reflect.DeepEqual(was, now) {
		return
	}
	rs.store.KeepJSON(prefix+id, now)
	rs.mu.Lock()
	rs.byID[id] = now
	rs.mu.Unlock()
	rs.changed(id)
}

// Delete removes a container's record, if it has one.
func (rs *Records) Delete(id string) {
	defer rs.lock(id)()
	if _, known := rs.peek(id); !known {
		return
	}
	rs.mu.Lock()
	delete(rs.byID, id)
	rs.mu.Unlock()
	rs.store.Keep(store.Save{Key: prefix + id})
	rs.changed(id)
}

// lock serializes the writes of one record. Readers and other records do not wait for the disk meanwhile.
func (rs *Records) lock(id string) (unlock func()) {
	unlock, _ = rs.Hold(context.Background(), prefix+id) // that context never ends
	return unlock
}

// Container describes a container by its record. An unknown one has only its ID.
func (rs *Records) Container(id string) runtime.Container {
	r, _ := rs.peek(id)
	return runtime.Container{ID: id, Name: r.Name, Engine: r.Engine, Labels: r.Labels}
}

// NameOf returns the engine's name for a container, or "".
func (rs *Records) NameOf(id string) string { return rs.Container(id).Name }

// Had returns the addresses that network drivers gave a container when it last ran.
func (rs *Records) Had(id string) []netip.Prefix {
	r, _ := rs.peek(id)
	return slices.Clone(r.Had)
}

func (rs *Records) matching(match func(Record) bool) (ids []string) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for id, r := range rs.byID {
		if match(r) {
			ids = append(ids, id)
		}
	}
	return ids
}

// IDs returns the IDs of all recorded containers.
func (rs *Records) IDs() []string { return rs.matching(func(Record) bool { return true }) }

// OfEngine returns the IDs of an engine's containers. Those that only a network plugin has reported have the engine "".
func (rs *Records) OfEngine(engine string) []string {
	return rs.matching(func(r Record) bool { return r.Engine == engine })
}

// Sharing returns the IDs of the containers in an owner's namespace, including the owner.
func (rs *Records) Sharing(owner string) []string {
	return rs.matching(func(r Record) bool { return r.Owner == owner })
}

// Dirs returns the directories of the containers that have one, by ID.
func (rs *Records) Dirs() map[string]string {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	all := map[string]string{}
	for id, r := range rs.byID {
		if r.Dir != "" {
			all[id] = r.Dir
		}
	}
	return all
}

// Kept returns the addresses of all recorded containers, running or not.
func (rs *Records) Kept() map[netip.Addr]bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	all := make(map[netip.Addr]bool, len(rs.byID))
	for _, r := range rs.byID {
		for _, at := range r.Places {
			all[at.Got.Addr()] = true
		}
		for _, p := range r.Had {
			all[p.Addr()] = true
		}
	}
	return all
}

// ForgetAddresses keeps a container from returning to the addresses that match. It still asks for those that its user has chosen.
func (rs *Records) ForgetAddresses(id string, match func(netip.Prefix) bool) {
	r, recorded := rs.Get(id)
	if !recorded {
		return
	}
	r.Had = slices.DeleteFunc(r.Had, match)
	for i, at := range r.Places {
		if at.Got.IsValid() && match(at.Got) {
			r.Places[i].Got = netip.Prefix{}
		}
	}
	rs.Put(id, r)
}

// SetPreview lends an endpoint the name and labels of a container that its engine has yet to report. A preview is not saved.
func (rs *Records) SetPreview(endpoint string, c runtime.Container) {
	rs.previews.Store(endpoint, c)
	rs.changed(endpoint)
}

// Preview returns the preview of an endpoint's container, or nil.
func (rs *Records) Preview(endpoint string) *runtime.Container {
	if c, known := rs.previews.Load(endpoint); known {
		return new(c.(runtime.Container))
	}
	return nil
}

// DeletePreview forgets the preview of an endpoint that has gone.
func (rs *Records) DeletePreview(endpoint string) { rs.previews.Delete(endpoint) }
