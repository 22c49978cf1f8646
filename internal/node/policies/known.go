package policies

import (
	"context"
	"slices"
	"time"

	"weave.example/weave/stack/filter"
)

// Known returns all endpoints in the network, and then the recent states of those that have lost an address, the latest first.
func (l *Loop) Known(ctx context.Context) ([]filter.Endpoint, error) {
	var all []filter.Endpoint
	if _, err := l.ask(ctx, inspection(func() {
		for k, e := range l.known {
			all = append(all, l.endpoint(k, e))
		}
		for _, gone := range slices.Backward(l.departed) {
			if time.Since(gone.at) <= keepDeparted {
				all = append(all, l.endpoint(gone.key, gone.was))
			}
		}
	})); err != nil {
		return nil, err
	}
	return all, nil
}
