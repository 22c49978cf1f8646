package attach

import (
	"context"
	"slices"
	"time"

	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
)

const (
	// revealTimeout is how long a port's container may take to start, and ownerTimeout how long a join waits for that.
	revealTimeout = time.Minute
	ownerTimeout  = 5 * time.Second
	ownerPoll     = 100 * time.Millisecond
)

// AwaitOwners waits until the ports of starting containers have their owners, for a few seconds at most.
func (l *Withdrawals) AwaitOwners(ctx context.Context) {
	engine := l.Engines.Leasing()
	if engine == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, ownerTimeout)
	defer cancel()
	awaited := func(p ports.Port) bool { return p.Starting() && !p.Unwired && p.Age() < revealTimeout }
	for slices.ContainsFunc(l.Ports.Endpoints(), awaited) && wait.Sleep(ctx, ownerPoll) {
		engine.ConnectNow(ctx, ownerTimeout)
	}
}

// awaitIdentified returns the withdrawals that match. It waits for the containers of recent ones to become known.
func (l *Withdrawals) awaitIdentified(ctx context.Context, match func(*withdrawal) bool) []*withdrawal {
	awaited := func(w *withdrawal) bool { return match(w) && w.Port.Starting() && time.Since(w.Since) < ownerTimeout }
	for len(l.matching(awaited)) > 0 && wait.Sleep(ctx, ownerPoll) {
		l.identifyWithdrawn(ctx)
	}
	return l.matching(match)
}

// identifyWithdrawn asks the engine for the containers that were still starting when their ports were withdrawn.
func (l *Withdrawals) identifyWithdrawn(ctx context.Context) {
	engine := l.Engines.Leasing()
	unknown := l.matching(func(w *withdrawal) bool { return w.Port.Starting() })
	if engine == nil || len(unknown) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, ownerTimeout)
	defer cancel()
	running, _ := engine.Client().List(ctx) // Review tries again
	for _, c := range running {
		for _, e := range c.Endpoints {
			if i := slices.IndexFunc(unknown, ofEndpoint(e.ID)); i >= 0 {
				l.assignWithdrawal(unknown[i], c, e)
			}
		}
	}
}

// assignWithdrawal completes a withdrawal with its running container. Its key stays.
func (l *Withdrawals) assignWithdrawal(was *withdrawal, c runtime.Container, e runtime.Endpoint) {
	t, err := l.Ports.ResolvePID(c.PID)
	if err != nil { // it has stopped
		return
	}
	w := *was
	w.Key = was.key()
	w.Port.ID = c.ID
	w.Port.Target = t
	w.Record = inventory.Record{Engine: c.Engine, Name: c.Name, Labels: c.Labels, Owner: c.ID}
	if e.Fixed {
		w.Record.Fixed = []uint16{w.Port.Segment}
	}
	if l.byKey.CompareAndSwap(w.Key, was, &w) {
		l.Store.KeepJSON(w.Key, &w)
	}
}
