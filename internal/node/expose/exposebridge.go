package expose

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/runtime"
)

const (
	// watchRetry is the delay before watching the rules again after an error.
	watchRetry = time.Minute
	// claimTimeout bounds the wait for other peers when saved addresses are claimed at the start.
	claimTimeout = 5 * time.Second
)

// Restore loads and applies the saved exposure. It also installs the rules that let the bridge's containers reach each other.
func (e *Exposure) Restore(ctx context.Context) error {
	done, err := e.lock(ctx)
	if err != nil {
		return err
	}
	defer done()
	text, ok, err := e.Store.Get(keyExpose)
	if err != nil {
		return err
	}
	if ok && json.Unmarshal(text, &e.state) != nil {
		e.Log.Warn("what was exposed is unreadable and forgotten")
		e.state = exposed{}
		if err := e.Store.Delete(keyExpose); err != nil {
			return err
		}
	}
	claimErr := e.claimExposed(ctx, &e.state)
	warnings, err := e.apply(ctx)
	for _, w := range warnings {
		e.Log.Warn(w, "part", "expose")
	}
	return errors.Join(claimErr, err)
}

// claimExposed claims the saved addresses from the allocator. An address that cannot be claimed now stays exposed and is reported in the
// error.
func (e *Exposure) claimExposed(ctx context.Context, state *exposed) error {
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	var errs []error
	for i, p := range state.Places {
		if e.Addresses != nil && e.Addresses.ClaimFor(ctx, OwnerID, p.Got, true, true) == nil {
			continue
		}
		got, err := e.Addresses.FillOne(ctx, OwnerID, p)
		if err != nil {
			errs = append(errs, fmt.Errorf("claim %s: %w", p.Got, err))
			continue
		}
		state.readdress(i, got)
	}
	return errors.Join(errs...)
}

// applyBridge sets the bridge's addresses and rules. had lists the addresses that were set before.
func (e *Exposure) applyBridge(list, plain, had []netip.Prefix) ([]string, error) {
	var want []runtime.Exposure
	for _, p := range list {
		for _, one := range e.Cfg.Addresses.Dual([]netip.Prefix{p}) {
			want = append(want, runtime.Exposure{Prefix: one, Masquerade: !slices.Contains(plain, p), Beside: one != p, KeepSource: e.Cfg.KeepSources})
		}
	}
	return e.Bridge.Expose(want, had)
}

// watchRules restores the host's rules whenever the kernel reports a change, until ctx ends.
func (e *Exposure) watchRules(ctx context.Context) error {
	for {
		err := e.Bridge.WatchRules(ctx)
		if ctx.Err() != nil {
			return nil
		}
		e.Log.Warn("rules that somebody flushes are not noticed for now", "err", err)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(watchRetry):
		}
	}
}
