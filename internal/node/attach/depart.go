package attach

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
)

// stoppedInterval is how often AwaitStopped looks at the containers.
const stoppedInterval = 100 * time.Millisecond

// AwaitStopped waits up to limit until no container of an engine is attached. Nothing stops plain namespaces, so they do not count.
func (l *Withdrawals) AwaitStopped(ctx context.Context, limit time.Duration) {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	wait.Until(limited, stoppedInterval, func() bool {
		_, _ = l.Releaser.Reap(ctx, "") // what it misses counts as running
		return !slices.ContainsFunc(l.Ports.All(), func(p ports.Port) bool { return runtime.IsEngineID(p.OwnerID()) })
	})
}

// Depart removes all interfaces with their names, and then frees their addresses. Nothing may attach containers any more. The next
// daemon treats those that still run as it would after a reset.
func (l *Withdrawals) Depart(ctx context.Context) error {
	for _, p := range l.Ports.All() {
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("remove the containers' interfaces: %w", err)
		}
		w := l.withdrawalOf(ctx, p, resetReason)
		w.Reset = true
		if err := l.removePort(ctx, p); err != nil && l.lasts(w) {
			return fmt.Errorf("remove the interface of %s: %w", w.Record.Name, err)
		}
		l.Store.KeepJSON(w.key(), w)
		l.Names.UnregisterNames(ctx, p.OwnerID(), p.Addresses)
	}
	// Others may get these addresses, so a container that starts again must ask for its own.
	return l.ReleaseIdle(ctx, func(uint16, netip.Addr) bool { return false })
}
