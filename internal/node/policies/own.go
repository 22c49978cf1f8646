package policies

import (
	"context"
	"iter"
	"slices"
	"sync"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

// touched holds the owner IDs whose addresses, names or labels may have changed since the loop last read them.
type touched struct {
	mu     sync.Mutex
	owners map[string]bool
	coming []*arrival // see Admit
	all    bool       // read all endpoints: at the start, and while there are more than MaxEndpoints; owned by the loop
}

// An arrival is what Admit has added.
type arrival struct {
	policy.Endpoint
	at runtime.Attachment
}

// Touch makes the loop read the endpoints with these owner IDs again. It does nothing on a nil Enforcer.
func (l *Enforcer) Touch(owners ...string) {
	if l == nil {
		return
	}
	t := &l.touched
	t.mu.Lock()
	for _, id := range owners {
		t.owners[id] = true
	}
	t.mu.Unlock()
	l.loop.Wake()
}

// take returns the touched owner IDs and forgets them.
func (t *touched) take() map[string]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	owners := t.owners
	t.owners = map[string]bool{}
	return owners
}

// ownChanges returns the changes of this host's endpoints. At policy.MaxEndpoints it reads all of them, because a removal makes room for
// one that was not announced.
func (l *Enforcer) ownChanges(owners map[string]bool) policy.Input {
	if l.touched.all || l.Ends.Count()+len(l.touched.admitted()) >= policy.MaxEndpoints {
		all := l.own(nil)
		l.touched.all = len(all) > policy.MaxEndpoints
		return policy.Own{Endpoints: all}
	}
	return policy.Changed{Endpoints: l.own(owners)}
}

// Admit adds names, labels and addresses to an endpoint of this host, until done is called. The caller creates the interface after Admit
// has returned, and calls done once Endpoints knows the same, or the interface has failed. Under a policy, Admit returns when they are in
// force on this host, and the other hosts have had their time to confirm them. It fails if ctx ends, or if a policy that is no audit cannot
// be enforced for the endpoint. The same holds for labels. A failure takes away nothing that Endpoints has. at is the interface, if there is
// one; its Target is zero if the namespace is not known.
func (l *Enforcer) Admit(ctx context.Context, e policy.Endpoint, at runtime.Attachment) (done func(), err error) {
	if err := l.require(ctx, l.checkAddresses, e); err != nil { // first, because the new addresses could displace those in use
		return nil, err
	}
	t := &l.touched
	added := &arrival{e, at}
	t.mu.Lock()
	t.coming = append(t.coming, added)
	t.mu.Unlock()
	l.Touch(e.ID)
	done = func() {
		t.mu.Lock()
		t.coming = slices.DeleteFunc(t.coming, func(other *arrival) bool { return other == added })
		t.mu.Unlock()
		l.Touch(e.ID)
	}
	err = l.spread(ctx)
	if err == nil {
		err = l.require(ctx, l.checkInForce, e)
	}
	if err == nil {
		err = l.checkFence(ctx, e.ID)
	}
	if err != nil {
		done()
		return nil, err
	}
	return done, nil
}

// admitted returns what Admit has added, by owner ID.
func (t *touched) admitted() map[string]policy.Endpoint {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := map[string]policy.Endpoint{}
	for _, e := range t.coming {
		all[e.ID] = e.With(all[e.ID])
	}
	return all
}

// attachments returns the interfaces that Admit has been given for an owner.
func (t *touched) attachments(id string) (list []runtime.Attachment) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.coming {
		if e.ID == id && id != api.HostOwner && len(e.at.Addresses) > 0 {
			list = append(list, e.at)
		}
	}
	return list
}

// ownIn returns the endpoints of this host that an input changes. If it replaces all, it adds an empty one for each known ID that it lacks.
func ownIn(in policy.Input, known iter.Seq[string]) (list []policy.Endpoint) {
	switch in := in.(type) {
	case policy.Changed:
		return in.Endpoints
	case policy.Own:
		list = slices.Clip(in.Endpoints)
		listed := map[string]bool{}
		for _, e := range list {
			listed[e.ID] = true
		}
		for id := range known {
			if !listed[id] {
				list = append(list, policy.Endpoint{ID: id})
			}
		}
	}
	return list
}

// own returns this host's endpoints with some owner IDs, or all for nil, as they are announced.
func (l *Enforcer) own(owners map[string]bool) (list []policy.Endpoint) {
	coming := l.touched.admitted() // first, because each ends only after Endpoints has it
	if owners == nil {
		list = l.Ends.Endpoints()
		for id := range coming {
			if !slices.ContainsFunc(list, func(e policy.Endpoint) bool { return e.ID == id }) {
				list = append(list, policy.Endpoint{ID: id})
			}
		}
	}
	for id := range owners {
		list = append(list, l.Ends.Endpoint(id))
	}
	for i, e := range list {
		if more, is := coming[e.ID]; is {
			e = e.With(more)
		}
		e.Guarded = l.Guard && runtime.IsEngineID(e.ID)
		list[i] = fitted(e)
	}
	return list
}

// fitted trims an endpoint's names and labels to the size of a message, and marks it if anything is lost.
func fitted(e policy.Endpoint) policy.Endpoint {
	if e.Fits() {
		return e
	}
	e.Labels = filter.Doubted(e.Labels, filter.UnknownNames, filter.UnknownLabels)
	short := e.Trimmed(filter.UnknownLabel, filter.LabelFrom, filter.LabelOut, filter.LabelProject)
	e.Names = short.Names
	e.Labels = short.Labels
	e.Containers = short.Containers
	return e
}
