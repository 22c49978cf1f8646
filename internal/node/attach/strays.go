package attach

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/util/failure"
)

// followRetry is the pause after FollowNetworks has failed.
const followRetry = 2 * time.Second

// Run calls FollowNetworks after each change of the networks or the ports, until ctx ends.
func (l *Withdrawals) Run(ctx context.Context, networksChanged <-chan struct{}) error {
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-networksChanged:
		case <-l.portsChanged:
		case <-retry:
		}
		err := l.FollowNetworks(ctx)
		if ctx.Err() != nil {
			return nil
		}
		failure.Note(l.Log, err, "cannot take a container out of another network's segment")
		if err != nil {
			retry = time.After(followRetry)
		}
	}
}

// FollowNetworks moves the interfaces of renumbered networks to their new segments, because another network has the old number. It
// withdraws an interface that it cannot move.
func (l *Withdrawals) FollowNetworks(ctx context.Context) (err error) {
	if len(l.Networks.Strays()) == 0 {
		return nil
	}
	release, err := l.Ways.HoldWiring(ctx)
	if err != nil {
		return err
	}
	defer release()
	for endpoint, segment := range l.Networks.Strays() {
		err = errors.Join(err, l.transfer(ctx, endpoint, segment))
	}
	return err
}

func (l *Withdrawals) transfer(ctx context.Context, endpoint string, segment uint16) error {
	was, _ := l.Ports.Endpoint(endpoint)
	failure := l.Ports.Transfer(ctx, endpoint, segment)
	now, wired := l.Ports.Endpoint(endpoint)
	if r, _ := l.Records.Get(now.OwnerID()); wired && slices.Contains(r.Fixed, was.Segment) {
		l.Records.Update(now.OwnerID(), func(r *inventory.Record) {
			r.SetFixed(was.Segment, false)
			r.SetFixed(now.Segment, true)
		})
	}
	if failure == nil && wired {
		l.Log.Info("a container has followed its network to another segment", "owner", now.OwnerID(), "was", was.Segment, "is", segment)
	}
	if failure == nil || !wired || ctx.Err() != nil {
		return failure
	}
	return l.withdraw(ctx, now, fmt.Sprintf("its interface could not follow when that network met another with the same number (%v)", failure))
}
