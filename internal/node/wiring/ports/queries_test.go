package ports

import (
	"errors"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/runtime"
)

// Queries are intercepted from before a namespace's first interface until its last one is gone, and again under the next daemon.
func TestInterception(t *testing.T) {
	t.Parallel()
	k, st := newKernel(t)
	running := 0
	next := func() *Ports {
		ps := daemon(t, k, st)
		ps.Names = true
		intercept := func(space runtime.Target, open func() ([]*os.File, error), _ Namespace) (func(), error) {
			if running++; len(ps.Around(space)) == 0 {
				t.Error("an interception starts before its port is known")
			}
			_, err := open()
			return func() { running-- }, err
		}
		ps.StartIntercepting(intercept)
		return ps
	}
	check := func(after string, err error, wantRunning, wantStarted int) {
		t.Helper()
		if err != nil || running != wantRunning || len(k.opened) != wantStarted {
			t.Fatalf("after %s: %v, %d run and %d were started; want %d and %d", after, err, running, len(k.opened), wantRunning, wantStarted)
		}
	}
	ps, endpoint, port := next(), strings.Repeat("c", 64), at(1, 0, "10.32.0.1/12")
	check("Lease", lease(t, ps, endpoint, 0), 0, 0)
	ps.Enter(endpoint, port.Target)
	check("Enter", nil, 1, 1)
	_, err := ps.Moved(t.Context(), endpoint, Placement{Target: port.Target})
	check("Moved", err, 1, 1)
	ps.StopIntercepting()
	check("StopIntercepting", nil, 0, 1)
	ps = next()
	check("StartIntercepting", nil, 1, 2)
	_, err = ps.Reclaim(t.Context(), endpoint)
	check("Reclaim", err, 0, 2)

	port.Queries.Intercepted, port.Queries.QueryRoute, k.refuses = true, true, errors.New("refused")
	if _, err := ps.Attach(t.Context(), port); err == nil || ps.Has(web) {
		t.Errorf("a refused Attach: %v, ports %v", err, ps.Of(web))
	}
	check("a refused Attach", nil, 0, 3)
	k.refuses = nil
	_, err = ps.Attach(t.Context(), port)
	check("Attach", err, 1, 4)
	routed := k.made[0][port.Target.HostPort()].QueryRoute
	check("LeaveQueries", ps.LeaveQueries(t.Context(), port.Target), 0, 4)
	if still := k.made[0][port.Target.HostPort()].QueryRoute; !routed || still {
		t.Errorf("the route for queries: %v after Attach and %v after LeaveQueries", routed, still)
	}
}

// A new daemon starts the interceptions of all namespaces in parallel, and only one for a namespace with several ports.
func TestInterceptionsStartTogether(t *testing.T) {
	t.Parallel()
	const spaces = 3
	k, st := newKernel(t)
	first := daemon(t, k, st)
	for i := range uint64(2 * spaces) {
		r := at(1+i/2, uint16(i%2), "10.32.0.1/12")
		r.Owner, r.Queries.Intercepted = strings.Repeat(string(rune('a'+i/2)), 64), true
		if _, err := first.Attach(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	var arriving sync.WaitGroup // a surplus call panics
	arriving.Add(spaces)
	all := make(chan struct{})
	go func() { arriving.Wait(); close(all) }()
	ps := daemon(t, k, st)
	ps.StartIntercepting(func(runtime.Target, func() ([]*os.File, error), Namespace) (func(), error) {
		arriving.Done()
		select {
		case <-all:
			return func() {}, nil
		case <-time.After(20 * time.Second):
			return nil, errors.New("the others wait for this one")
		}
	})
	for _, p := range ps.All() {
		if runs, err := ps.Intercepts(p.Target); !runs {
			t.Errorf("the queries of %v are not intercepted: %v", p.Target.ID, err)
		}
	}
}
