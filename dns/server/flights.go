package server

import (
	"context"
	"sync"
)

// maxFlights limits the concurrent upstream queries. Each takes one socket per upstream server.
const maxFlights = 1024

// flights tracks the upstream queries in progress, so that identical questions share one answer.
type flights struct {
	mu     sync.Mutex
	active map[question]*flight
}

// flight is an upstream query in progress.
type flight struct {
	done   chan struct{}   // closed when the query has succeeded or failed
	answer *upstreamAnswer // nil on failure; valid after done is closed
}

// join returns the flight for a question, or nil if there are too many. If lead is true, the flight is new, and the caller must perform the
// query and call finish.
func (f *flights) join(k question) (fl *flight, lead bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if fl = f.active[k]; fl != nil {
		return fl, false
	}
	if len(f.active) >= maxFlights {
		return nil, false
	}
	if f.active == nil {
		f.active = map[question]*flight{}
	}
	fl = &flight{done: make(chan struct{})}
	f.active[k] = fl
	return fl, true
}

// finish publishes the answer and wakes the waiters.
func (f *flights) finish(k question, fl *flight, a *upstreamAnswer) {
	f.mu.Lock()
	delete(f.active, k)
	f.mu.Unlock()
	fl.answer = a
	close(fl.done)
}

// wait returns the answer, or nil if the query fails or ctx ends.
func (fl *flight) wait(ctx context.Context) *upstreamAnswer {
	select {
	case <-fl.done:
		return fl.answer
	case <-ctx.Done():
		return nil
	}
}
