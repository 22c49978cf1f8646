package wiring

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime/netlink"
)

const (
	// settleLinks is the delay between a change of the host's interfaces and the check, since one command causes several changes.
	settleLinks = 200 * time.Millisecond
	// linkCheckInterval is how often the interfaces are checked without a notification. The kernel sends none for most sysctls.
	linkCheckInterval = time.Minute
	// repairAgain is the pause after a repair that has failed.
	repairAgain = 5 * time.Second

	// More than contestLimit repairs within contestSpan mean that another program keeps undoing them. Repairs then back off.
	contestLimit = 5
	contestSpan  = time.Minute
	minBackoff   = 5 * time.Second
	maxBackoff   = 2 * time.Minute
)

// contest tracks recent repairs, to detect a conflict with another program.
type contest struct {
	times   []time.Time
	backoff time.Duration // delay before the next repair; 0 without a conflict
}

// restored records a repair and returns the delay before the next one.
func (c *contest) restored(now time.Time) time.Duration {
	c.times = append(c.times, now)
	for now.Sub(c.times[0]) > contestSpan+2*c.backoff { // the window grows with the backoff
		c.times = c.times[1:]
	}
	switch {
	case c.backoff > 0:
		c.backoff = min(2*c.backoff, maxBackoff)
	case len(c.times) > contestLimit:
		c.backoff = minBackoff
	}
	return c.backoff
}

// calm records a check that needed no repair, and reports whether that ends a conflict.
func (c *contest) calm(now time.Time) bool {
	if c.backoff == 0 || now.Sub(c.times[len(c.times)-1]) < contestSpan+c.backoff {
		return false
	}
	*c = contest{}
	return true
}

// Guard repairs weave's interfaces on the host when other programs change them.
type Guard struct {
	Bridge *netlink.Host
	Ports  *ports.Ports
	Log    *slog.Logger

	interference atomic.Pointer[string]
	retry        <-chan time.Time // nil unless the last repair has failed
}

// Interference describes an ongoing conflict with another program. It returns "" if there is none.
func (g *Guard) Interference() string {
	if what := g.interference.Load(); what != nil {
		return *what
	}
	return ""
}

// Run repairs the interfaces until ctx ends. It fails if an interface is gone on which the daemon holds sockets. That ends the daemon; the
// next one creates the interface again and takes over the attached containers.
func (g *Guard) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changes := disturbances{pending: make(chan struct{}, 1)}
	go failure.Supervise(ctx, g.Log, func(ctx context.Context) error {
		defer changes.add(netlink.Disturbed{All: true}) // notifications are lost until the next call
		return g.Bridge.WatchLinks(ctx, changes.add)
	}, "cannot watch the host's interfaces; changes are repaired later than usual")
	var c contest
	check := time.NewTicker(linkCheckInterval)
	defer check.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-check.C:
			changes.add(netlink.Disturbed{All: true})
		case <-changes.pending:
		case <-g.retry:
		}
		if !wait.Sleep(ctx, max(settleLinks, c.backoff)) {
			return nil
		}
		if err := g.restore(ctx, &c, &changes); err != nil {
			return err
		}
	}
}

// disturbances accumulates the kernel's notifications between checks.
type disturbances struct {
	pending chan struct{} // signals pending notifications

	mu    sync.Mutex
	ports map[string]bool
	all   bool
}

func (d *disturbances) add(more netlink.Disturbed) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ports == nil {
		d.ports = map[string]bool{}
	}
	for _, p := range more.Ports {
		d.ports[p] = true
	}
	d.all = d.all || more.All
	queue.Wake(d.pending)
}

// take returns and clears the pending notifications.
func (d *disturbances) take() netlink.Disturbed {
	d.mu.Lock()
	defer d.mu.Unlock()
	what := netlink.Disturbed{Ports: slices.Collect(maps.Keys(d.ports)), All: d.all}
	d.ports, d.all = nil, false
	select {
	case <-d.pending:
	default:
	}
	return what
}

// checkAll makes the next check cover all interfaces.
func (d *disturbances) checkAll() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.all = true
}

// restore runs one check and repair. It returns only errors that must end the daemon.
func (g *Guard) restore(ctx context.Context, c *contest, changes *disturbances) error {
	did, err := g.Ports.Restore(ctx, g.Bridge, changes.take())
	switch {
	case ctx.Err() != nil:
		return nil
	case errors.Is(err, netlink.ErrTorn):
		return err
	case err != nil:
		changes.checkAll()
		g.retry = time.After(repairAgain)
	default:
		g.retry = nil
	}
	failure.Note(g.Log, err, "cannot repair weave's interfaces on this host; containers may be cut off")
	if len(did) == 0 {
		if c.calm(time.Now()) {
			g.interference.Store(nil)
			g.Log.Info("other programs have stopped changing weave's interfaces")
		}
		return nil
	}
	g.Log.Warn("another program has changed weave's interfaces on this host; restored", "what", strings.Join(did, ", "))
	if pause := c.restored(time.Now()); pause > 0 {
		text := fmt.Sprintf("another program on this host keeps changing weave's interfaces; restored every %v, see the log", pause)
		g.interference.Store(&text)
		g.Log.Warn("another program keeps changing weave's interfaces on this host: configure it (often NetworkManager or systemd-networkd) to ignore them "+
			"(names that begin with weave and vethwe)", "restored again in", pause)
	}
	return nil
}
