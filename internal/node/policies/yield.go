package policies

import (
	"context"
	"fmt"
	"time"

	"weave.example/weave/internal/store"
	"weave.example/weave/stack/policy"
)

// Yield replaces this host's document by that of a network, which may be the zero Document, and forgets the old one's history. The host
// must see no peer yet.
func (l *Enforcer) Yield(ctx context.Context, network policy.Document) error {
	if _, err := l.ask(ctx, policy.Yield{Document: network}); err != nil {
		return fmt.Errorf("take the network's policy: %w", err)
	}
	return nil
}

// saveYield stores the outcome of a policy.Yield.
func (l *Enforcer) saveYield(now time.Time, network policy.Document) error {
	if had := l.core.Document(); had.Same(&network) {
		return nil
	}
	saves := []store.Save{savePolicy(l.core.Yielded(now, network))}
	for _, origin := range l.Store.List(policyOrigin) {
		saves = append(saves, store.Save{Key: origin.Key})
	}
	return l.Store.Update(saves)
}
