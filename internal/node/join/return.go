package join

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/join/compare"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/ipam"
)

const (
	// settleTime limits the wait for the records of all hosts. A link may name a host that this one refuses.
	settleTime = 2 * time.Second
	// confirmTime is how long a confirmation may take before it is a problem, and begins anew.
	confirmTime = 5 * time.Second
)

// A Return takes revoked addresses out of use, and then lets an ephemeral host back into its network. Its Host must allocate addresses.
type Return struct {
	Host
	Gate *cluster.Gate // nil on a lasting host

	withdrawing atomic.Bool
	overdue     atomic.Bool // the last confirmation has failed
}

// Confirm serves the gate until ctx ends.
func (r *Return) Confirm(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.Gate.Doubts():
		}
		for r.Mesh.Whole().Self.Returning() && !r.Gate.Stranded() && ctx.Err() == nil {
			err := r.confirm(ctx)
			r.overdue.Store(err != nil)
			if err == nil {
				break
			}
			wait.Sleep(ctx, retryInterval)
		}
	}
}

// confirm opens the gate once the reachable judges have answered, and nothing is left of the addresses that they have revoked.
func (r *Return) confirm(ctx context.Context) error {
	round := r.Gate.Round()
	settling, cancel := context.WithTimeout(ctx, settleTime)
	defer cancel()
	wait.Until(settling, pollInterval, r.Gate.Settled)
	ctx, cancel = context.WithTimeout(ctx, confirmTime)
	defer cancel()
	r.Addresses.Wake() // it must know the judges of this round
	if err := r.Addresses.Confirm(ctx); err != nil {
		return err
	}
	wait.Until(ctx, pollInterval, func() bool { return len(r.Addresses.View().Revoked) == 0 && !r.withdrawing.Load() })
	if err := ctx.Err(); err != nil {
		return err
	}
	return r.Gate.Open(ctx, round)
}

// Replace withdraws the interfaces with revoked addresses, and gives them others, until ctx ends.
func (r *Return) Replace(ctx context.Context) error {
	var renewals sync.WaitGroup
	defer renewals.Wait()
	for {
		withdrawn, err := r.withdrawRevoked(ctx)
		for _, c := range withdrawn {
			renewals.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, renewTime)
				defer cancel()
				r.Log.Warn(r.settle(ctx, c))
			})
		}
		var retry <-chan time.Time
		if err != nil && ctx.Err() == nil {
			retry = time.After(retryInterval)
		}
		if ctx.Err() == nil {
			failure.Note(r.Log, err, "cannot give up an address that another host uses")
		}
		select {
		case <-ctx.Done():
			return nil
		case <-r.Addresses.Revoked():
		case <-retry:
		}
	}
}

// withdrawRevoked ends all use of the revoked addresses, and returns the interfaces that had them.
func (r *Return) withdrawRevoked(ctx context.Context) (withdrawn []compare.Conflict, err error) {
	revoked := r.Addresses.View().Revoked
	if len(revoked) == 0 {
		return nil, nil
	}
	r.withdrawing.Store(true)
	defer r.withdrawing.Store(false)
	defer r.Policy.Sync(ctx) // removes their endpoints
	reasons := map[netip.Addr]string{}
	for _, s := range revoked {
		a := s.Address().Addr()
		went := "went"
		if s.Presumed {
			went = "may have gone"
		}
		reasons[a] = fmt.Sprintf("%v %s to %s while this host was away", a, went, cmp.Or(s.Other, "another host"))
	}
	if err := r.endRequests(ctx, revoked); err != nil {
		return nil, err
	}
	for _, i := range compare.InterfacesOf(r.List(ctx)) {
		at := slices.IndexFunc(i.Addresses, func(p netip.Prefix) bool { return reasons[p.Addr()] != "" })
		if at < 0 {
			continue
		}
		c := compare.Conflict{Interface: i, Reason: reasons[i.Addresses[at].Addr()], Movable: true}
		if err := r.Withdraw(ctx, c.ID, c.Segment, c.Reason); err != nil {
			return withdrawn, fmt.Errorf("take %s off the network %s: %w", compare.Label(i), i.Network, err)
		}
		withdrawn = append(withdrawn, c)
	}
	return withdrawn, r.release(ctx, reasons)
}

// endRequests returns once no revoked address is on its way to an interface. The allocator does not give one out again.
func (r *Return) endRequests(ctx context.Context, revoked []ipam.SharedView) error {
	for _, s := range revoked {
		if err := r.Subnets.Revoke(ctx, s.Address()); err != nil {
			return err
		}
	}
	return r.Addresses.Flush(ctx)
}

// release removes the remaining names and holdings of addresses that are on no interface of weave.
func (r *Return) release(ctx context.Context, reasons map[netip.Addr]string) (err error) {
	for _, n := range r.List(ctx).Names {
		if reasons[n.Address] == "" {
			continue
		}
		if err := r.Names.Unregister(ctx, n.Owner, n.Name, n.Address); err != nil {
			return fmt.Errorf("remove the name %s: %w", n.Name, err)
		}
	}
	for _, s := range r.Addresses.View().Revoked {
		if reason := reasons[s.Address().Addr()]; reason != "" {
			r.Log.Warn(cmp.Or(s.Name, s.OwnerID) + " loses its address, because " + reason)
			err = errors.Join(err, r.Addresses.Free(ctx, s.OwnerID, s.CIDR.Addr()))
		}
	}
	return err
}

// Describe adds to the problems of an ephemeral host that it is cut off, or waits at its gate.
func (r *Return) Describe(_ context.Context, d *api.Description) {
	switch {
	case r.Gate.Stranded():
		d.AddProblems(api.ProblemLink, fmt.Sprintf("this ephemeral host reaches no lasting host, so it gets no new addresses, "+
			"and after %v others may get those that it has; see 'weave status connections'", r.Mesh.Whole().Self.Ephemeral))
	case r.overdue.Load():
		d.AddProblems(api.ProblemLink, "this ephemeral host stays apart until its addresses are confirmed; "+
			"see 'weave log' here, and 'weave status' on the lasting hosts")
	}
}
