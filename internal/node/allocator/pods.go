package allocator

import (
	"context"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/ipam"
)

// podsTimeout is how long an allocation waits for the first list of pods' addresses.
const podsTimeout = 10 * time.Second

// podAddresses is the source of the pods' addresses, as listed by the cluster.
type podAddresses struct {
	follow func(ctx context.Context, report func([]netip.Addr))
	wait   bool
	known  chan struct{} // closed once the core has the first list
}

// AvoidPods keeps the addresses of a cluster's pods from being allocated. Pods can outlive the state file, and then their addresses have no
// holding. follow must report all addresses after each change, until ctx ends. If wait is set, nothing is allocated before the first
// report. AvoidPods must be called before Run.
func (l *Loop) AvoidPods(follow func(ctx context.Context, report func([]netip.Addr)), wait bool) {
	l.pods = podAddresses{follow, wait, make(chan struct{})}
}

// followPods starts to pass the reports to the core, and returns a function that stops it.
func (l *Loop) followPods(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	if l.pods.follow != nil {
		known := sync.OnceFunc(func() { close(l.pods.known) })
		running.Go(func() {
			l.pods.follow(ctx, func(list []netip.Addr) {
				if l.Send(ctx, ipam.Avoid{Addrs: list}) == nil {
					known()
				}
			})
		})
	}
	return func() { cancel(); running.Wait() }
}

// awaitPods waits for the first report, if AvoidPods asked for that.
func (l *Loop) awaitPods(ctx context.Context) error {
	if !l.pods.wait {
		return nil
	}
	select {
	case <-l.pods.known:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(podsTimeout):
		const text = "the API server has not listed the pods yet, so their addresses are unknown: see 'weave policy status'"
		return &api.StatusError{Code: http.StatusServiceUnavailable, Text: text}
	}
}
