package policies

import (
	"sync"

	"weave.example/weave/stack/policy"
)

// touched holds the owner IDs whose addresses, names or labels may have changed since the loop last read them.
type touched struct {
	mu      sync.Mutex
	owners  map[string]bool
	pending bool // Touch was called
	all     bool // read all endpoints: at the start, and while there are more than MaxEndpoints; owned by the loop
}

// Touch makes the loop read the endpoints with these owner IDs again. It does nothing on a nil Loop.
func (l *Loop) Touch(owners ...string) {
	if l == nil {
		return
	}
	t := &l.touched
	t.mu.Lock()
	t.pending = true
	if t.owners == nil {
		t.owners = map[string]bool{}
	}
	for _, id := range owners {
		t.owners[id] = true
	}
	t.mu.Unlock()
	l.loop.Wake()
}

func (t *touched) some() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pending
}

// CatchUp processes touched endpoints at once and returns how many it read. It must not be called while Run runs.
func (l *Loop) CatchUp() int {
	in := l.ownChanges()
	l.loop.Feed(in)
	if some, ok := in.(policy.Changed); ok {
		return len(some.Endpoints)
	}
	return len(in.(policy.Own).Endpoints)
}

// ownChanges returns the changes of this host's endpoints. At policy.MaxEndpoints it reads all of them, because a removal makes room for
// one that was not announced.
func (l *Loop) ownChanges() policy.Input {
	t := &l.touched
	t.mu.Lock()
	owners := t.owners
	t.owners, t.pending = nil, false
	t.mu.Unlock()
	if t.all || l.Ends.Count() >= policy.MaxEndpoints {
		all := l.Ends.Endpoints()
		t.all = len(all) > policy.MaxEndpoints
		return policy.Own{Endpoints: all}
	}
	var in policy.Changed
	for id := range owners {
		in.Endpoints = append(in.Endpoints, l.Ends.Endpoint(id))
	}
	return in
}
