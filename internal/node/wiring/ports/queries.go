package ports

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// An Interceptor starts to serve a namespace's DNS queries. It may call open for the files of Wiring.Intercept. It and stop may look up
// ports, but must not change them. Calls for different namespaces may be concurrent.
type Interceptor func(t runtime.Target, open func() ([]*os.File, error), space Namespace) (stop func(), err error)

// interception is the state of the Interceptor in one namespace. While it runs, it keeps the namespace alive.
type interception struct {
	target runtime.Target
	stop   func() // nil if err is set
	err    error
}

// Namespace returns a port's namespace, or the one that Docker is about to move it to.
func (p Port) Namespace() runtime.Target {
	if p.Unplaced() {
		return p.entered
	}
	return p.Target
}

// Around is like In, but also lists the leased ports that Docker is about to move into the namespace.
func (t *table) Around(space runtime.Target) []Port {
	t.lookup.RLock()
	defer t.lookup.RUnlock()
	var out []Port
	for _, k := range slices.Concat(t.index[indexKey{space: space.ID}], t.index[indexKey{entered: space.ID}]) {
		if reused, certain := t.list[k].Namespace().Reused(space); !reused || !certain {
			out = append(out, t.list[k])
		}
	}
	return out
}

// Enter records the namespace of a leased port before Docker has moved the port there, and intercepts its queries. Only the first call for a
// port has an effect.
func (ps *Ports) Enter(endpoint string, t runtime.Target) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if was, known := ps.Endpoint(endpoint); known && !was.Unwired && was.Namespace().ID.IsZero() {
		now := was
		now.entered, now.Intercepted = t, true
		ps.publish(was, now)
	}
}

// interceptAtOnce limits the interceptions that start in parallel. Most of them wait, for the kernel or for a process that they share.
const interceptAtOnce = 64

// syncQueries starts or stops the interception of the queries in distinct namespaces, as their ports require.
func (ps *Ports) syncQueries(spaces ...runtime.Target) {
	if ps.intercepted == nil {
		return
	}
	var starting errgroup.Group
	starting.SetLimit(interceptAtOnce)
	var started []*interception
	for _, t := range spaces {
		a, wanted := ps.reviewQueries(t)
		if !wanted {
			continue
		}
		w, err := ps.openSegment(a.Segment)
		open := func() ([]*os.File, error) {
			if err != nil {
				return nil, err
			}
			return w.Intercept(context.Background(), a, false)
		}
		x := &interception{target: a.Target}
		started = append(started, x)
		starting.Go(func() error {
			x.stop, x.err = ps.startQueries(a, open)
			return nil
		})
	}
	_ = starting.Wait()
	for _, x := range started {
		had := ps.intercepted[x.target.ID]
		ps.intercepted[x.target.ID] = *x
		if !errors.Is(x.err, netlink.ErrNoTarget) {
			ps.refused.Store(x.err != nil)
		}
		if had.err == nil || x.err == nil {
			ps.noteQueries(x.target, x.err)
		}
	}
}

// reviewQueries stops a namespace's interception if no port asks for it. If one should start, it returns a port that asks, with the
// namespace as its target.
func (ps *Ports) reviewQueries(t runtime.Target) (a runtime.Attachment, start bool) {
	if t.ID.IsZero() {
		return a, false
	}
	had := ps.intercepted[t.ID]
	if had.stop != nil { // t may be an earlier namespace with the same inode
		t = had.target
	}
	list := slices.DeleteFunc(ps.Around(t), func(p Port) bool { return !p.Intercepted })
	if len(list) == 0 {
		if delete(ps.intercepted, t.ID); had.stop != nil {
			had.stop()
		}
		if had.err != nil {
			ps.noteQueries(had.target, nil)
		}
		return a, false
	}
	a = list[0].Attachment
	a.Target = list[0].Namespace()
	return a, had.stop == nil
}

// startQueries calls the Interceptor for a port's namespace. It uses no field that ps.mu guards.
func (ps *Ports) startQueries(a runtime.Attachment, open func() ([]*os.File, error)) (func(), error) {
	stop, err := ps.intercept(a.Target, open, Namespace{ps, a.Target})
	if stop == nil || !ps.Persistent || runtime.IsEngineID(a.ID) {
		return stop, err
	}
	unwatch := netlink.AfterExit(a.Target, func() { // no engine reports its end
		ps.mu.Lock()
		defer ps.mu.Unlock()
		for _, p := range ps.In(a.Target) {
			ps.releaseAbandoned(p)
		}
	})
	return func() { unwatch(); stop() }, err
}

// interceptFirst intercepts the queries for a port that is about to be created, because its container's program starts as soon as the
// interface exists. That needs the port in the table.
func (ps *Ports) interceptFirst(p Port) (undo func()) {
	replaced, had := ps.list[p.key()]
	ps.put(p)
	ps.syncQueries(p.Target)
	return func() {
		if ps.drop(p.key()); had {
			ps.put(replaced)
		}
		ps.syncQueries(p.Target)
	}
}

// StartIntercepting intercepts the queries of the saved ports in parallel, and allows that for later ones.
func (ps *Ports) StartIntercepting(by Interceptor) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.intercept, ps.intercepted = by, map[runtime.Identity]interception{}
	spaces := map[runtime.Identity]runtime.Target{}
	for _, p := range ps.list {
		spaces[p.Target.ID] = p.Target
	}
	ps.syncQueries(slices.Collect(maps.Values(spaces))...)
}

// StopIntercepting leaves all namespaces to their own name servers. The records stay, for the next daemon.
func (ps *Ports) StopIntercepting() {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, x := range ps.intercepted {
		if x.stop != nil {
			x.stop()
		}
	}
	ps.intercepted = nil
}

// Intercepts reports whether weave gets a namespace's queries. The error says why not, if it should.
func (ps *Ports) Intercepts(t runtime.Target) (bool, error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	x := ps.intercepted[t.ID]
	return x.stop != nil, x.err
}

// Refused reports whether the last attempt to intercept queries has failed, as it does if the kernel lacks a module.
func (ps *Ports) Refused() bool { return ps.refused.Load() }

// TakeQueries intercepts the queries in the namespace of a leased port.
func (ps *Ports) TakeQueries(endpoint string) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if was, known := ps.Endpoint(endpoint); known && !was.Intercepted && !was.Unplaced() {
		now := was
		now.Intercepted = true
		ps.replace(was, now)
	}
}

// LeaveQueries ends the interception of a namespace's queries, until one of its ports asks for it again.
func (ps *Ports) LeaveQueries(ctx context.Context, t runtime.Target) (err error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, was := range ps.leaveQueries(t) {
		if was.QueryRoute && !was.Unplaced() {
			err = errors.Join(err, ps.rewire(ctx, ps.list[was.key()]))
		}
	}
	return err
}

// leaveQueries is LeaveQueries without the route. It returns the changed ports as they were.
func (ps *Ports) leaveQueries(t runtime.Target) []Port {
	list := slices.DeleteFunc(ps.Around(t), func(p Port) bool { return !p.Intercepted })
	for _, was := range list {
		now := was
		now.Intercepted = false
		now.QueryRoute = false
		ps.replace(was, now)
	}
	return list
}

// releaseAbandoned ends the interception in a namespace that may live by it alone, because its name or its last process has gone.
func (ps *Ports) releaseAbandoned(p Port) {
	x := ps.intercepted[p.Namespace().ID]
	if x.stop == nil || !ps.Persistent || p.Unplaced() { // without root a port ends with the last process
		return
	}
	if p.Target.Kind == runtime.ByPID && netlink.Deserted(p.Target) || p.Target.Kind != runtime.ByPID && netlink.Unnamed(p.Target) {
		ps.leaveQueries(p.Target)
	}
}

// routesQueries reports whether a port's namespace needs the route for queries.
func (ps *Ports) routesQueries(p Port) bool {
	return ps.Names && (p.QueryRoute || slices.ContainsFunc(ps.In(p.Target), func(o Port) bool { return o.QueryRoute }))
}

// rewire applies a port's desired state to the kernel.
func (ps *Ports) rewire(ctx context.Context, p Port) error {
	w, err := ps.openSegment(p.Segment)
	if err != nil {
		return err
	}
	warnings, err := w.Attach(ctx, ps.desired(p))
	for _, text := range warnings {
		ps.Log.Warn(text, "target", p.Target.Text)
	}
	return err
}

// restoreQueryRoute restores the route for queries in a namespace that has lost one of its ports.
func (ps *Ports) restoreQueryRoute(ctx context.Context, t runtime.Target) {
	if left := ps.In(t); len(left) > 0 && ps.routesQueries(left[0]) {
		_ = ps.mend(context.WithoutCancel(ctx), left[0].key()) // it reports its failure
	}
}

// Namespace opens files in an intercepted namespace. Its methods must not be called from an Interceptor or its stop function.
type Namespace struct {
	ps     *Ports
	target runtime.Target
}

// wiring returns one of the namespace's ports, with the namespace as its target, and the port's Wiring.
func (n Namespace) wiring() (runtime.Attachment, Wiring, error) {
	n.ps.mu.Lock()
	defer n.ps.mu.Unlock()
	for _, p := range n.ps.Around(n.target) {
		if w := n.ps.wiring(p.Segment); w != nil {
			p.Target = p.Namespace()
			return p.Attachment, w, nil
		}
	}
	return runtime.Attachment{}, nil, fmt.Errorf("%w: %s", netlink.ErrNoTarget, n.target)
}

// Listen opens listeners for the namespace's DNS connections.
func (n Namespace) Listen(ctx context.Context) ([]*os.File, error) {
	a, w, err := n.wiring()
	if err != nil {
		return nil, err
	}
	return w.Intercept(ctx, a, true)
}

// Socket returns a new non-blocking socket.
func (n Namespace) Socket(ctx context.Context, kind runtime.SocketKind) (*os.File, error) {
	a, w, err := n.wiring()
	if err != nil {
		return nil, err
	}
	files, err := w.(Observer).Sockets(ctx, a.Target, []runtime.SocketKind{kind})
	if err != nil {
		return nil, err
	}
	return files[0], nil
}
