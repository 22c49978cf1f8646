package names

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
)

// Pins are the names that a namespace's engine would resolve to the wrong project, each with its right addresses on this host, in order.
// Their queries never reach the engine: they wait for a stalled daemon, and the keeper answers them after it has ended.
type Pins = map[string][]netip.Addr

const (
	// pinPause is the shortest time between two updates of the pins.
	pinPause = 200 * time.Millisecond
	// pinShare limits the updates to this fraction of a processor, because each one visits all containers.
	pinShare = 20
)

// FollowPins updates the pins of all namespaces after each change of names or networks, also if that has come just before ctx ends.
func (l *Server) FollowPins(ctx context.Context, current func() map[runtime.Identity]Pins) error {
	for last := false; !last; {
		select {
		case <-ctx.Done():
			if len(l.pinsStale) == 0 {
				return nil
			}
			last = true
		case <-l.pinsStale:
		}
		pause := pinPause
		if l.Known() && !l.AwaitsServices() {
			began := time.Now()
			all := current()
			pause = max(pause, pinShare*time.Since(began))
			err := l.pin(all)
			failure.Note(l.Log, err, "cannot pin a container's names; they may lead to another project while the daemon is down")
			if err != nil {
				pause = max(pause, readRetry)
				queue.Wake(l.pinsStale)
			}
		} else { // the pins of the previous daemon hold meanwhile
			queue.Wake(l.pinsStale)
		}
		wait.Sleep(ctx, pause)
	}
	return nil
}

// pin gives the pins that have changed to the kernel and the keeper. It returns the last failure.
func (l *Server) pin(all map[runtime.Identity]Pins) (err error) {
	l.interceptions.mu.Lock()
	defer l.interceptions.mu.Unlock()
	for id, x := range l.interceptions.running {
		pins := all[id]
		if maps.EqualFunc(pins, x.kept.Pinned, slices.Equal) {
			continue
		}
		names := slices.Sorted(maps.Keys(pins))
		if !slices.Equal(names, slices.Sorted(maps.Keys(x.kept.Pinned))) {
			if failed := x.queue.Pin(names); failed != nil {
				err = failed
				continue
			}
		}
		x.kept.Pinned = pins
		l.Keeper.Put(x.kept)
	}
	return err
}
