package containers

import (
	"maps"
	"sync"
	"time"
)

// killReasonTTL is how long the reason for killing a container is kept.
const killReasonTTL = time.Minute

// killReasons records why containers were killed. The proxy may ask to attach a container after an event has already led to its kill.
type killReasons struct {
	mu   sync.Mutex
	list map[string]killReason // by container ID
}

type killReason struct {
	why error
	at  time.Time
}

func (r killReason) outdated() bool { return time.Since(r.at) > killReasonTTL }

// set records why a container is killed. A nil error deletes the entry, because the container runs again.
func (r *killReasons) set(id string, why error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.list, func(_ string, old killReason) bool { return old.outdated() })
	if why == nil {
		delete(r.list, id)
		return
	}
	if r.list == nil {
		r.list = map[string]killReason{}
	}
	r.list[id] = killReason{why, time.Now()}
}

// get returns why a container was killed recently, or nil.
func (r *killReasons) get(id string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if old := r.list[id]; !old.outdated() {
		return old.why
	}
	return nil
}
