package policies

import (
	"sync"

	"weave.example/weave/stack/policy"
)

// touched are idents of which addresses, names or labels may have changed since the loop looked at them.
type touched struct {
	mu     sync.Mutex
	idents map[string]bool
	news   bool // somebody called Touch
	all    bool // the loop's: it looks at all, at first and while there are more than others are told of
}

// Touch has the loop look at what some idents have. It may be called before there is one.
func (l *Loop) Touch(idents ...string) {
	if l == nil {
		return
	}
	t := &l.touched
	t.mu.Lock()
	t.news = true
	if t.idents == nil {
		t.idents = map[string]bool{}
	}
	for _, id := range idents {
		t.idents[id] = true
	}
	t.mu.Unlock()
	l.loop.Wake()
}

func (t *touched) some() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.news
}

// CatchUp does at once what Run does about what was touched, and returns how many endpoints it looked at. It is for a loop that does not run.
func (l *Loop) CatchUp() int {
	in := l.ownChanges()
	l.loop.Feed(request{in: in})
	if some, ok := in.(policy.Changed); ok {
		return len(some.Endpoints)
	}
	return len(in.(policy.Own).Endpoints)
}

// ownChanges is what has changed of this host's endpoints. Where there are more than others are told of, one that goes makes room for
// another, and all are looked at.
func (l *Loop) ownChanges() policy.Input {
	t := &l.touched
	t.mu.Lock()
	idents := t.idents
	t.idents, t.news = nil, false
	t.mu.Unlock()
	if t.all || l.Ends.Count() >= policy.MaxEndpoints {
		all := l.Ends.Endpoints()
		t.all = len(all) > policy.MaxEndpoints
		return policy.Own{Endpoints: all}
	}
	var in policy.Changed
	for id := range idents {
		in.Endpoints = append(in.Endpoints, l.Ends.Endpoint(id))
	}
	return in
}
