package join

import (
	"context"
	"errors"
	"fmt"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/peer"
)

// A departure takes an ephemeral host out of its network. Unlike a reset it keeps the state file, so that the host can return with its
// key, its passwords and its peers.

const (
	unwireTimeout   = 4 * time.Second // for the removal of containers' interfaces
	farewellTimeout = 2 * time.Second // for each message to other hosts
)

// ErrDeparts ends the loops that could attach containers or repair interfaces. The cores run on.
var ErrDeparts = errors.New("the host leaves its network")

// Lifetime returns the daemon's context. It ends with ctx, unless the daemon is ready by then and may have to depart first.
func Lifetime(ctx context.Context, d *part.Daemon) (context.Context, context.CancelFunc) {
	if d.Cfg.Ephemeral == 0 || d.Cfg.Departs == nil || d.Cfg.SharesBridge {
		return context.WithCancel(ctx)
	}
	d.Signalled = ctx.Done()
	own, stop := context.WithCancel(context.WithoutCancel(ctx))
	release := context.AfterFunc(ctx, func() {
		if !d.Ready.Load() {
			stop()
		}
	})
	context.AfterFunc(own, func() { release() })
	return own, stop
}

// openDeparture opens the loop that chooses between a stop and a departure.
func (ps *Parts) openDeparture(_ context.Context, p *part.Part) error {
	p.Loop(part.Answer, "wait for the shutdown", func(ctx context.Context) error {
		select {
		case <-ctx.Done():
			return nil
		case <-ps.Signalled:
		}
		grace, leaves := ps.Cfg.Departs(ctx)
		if leaves {
			ps.attach.Withdrawals.AwaitStopped(ctx, grace)
		}
		if leaves && ctx.Err() == nil {
			return ErrDeparts
		}
		ps.Stop()
		return nil
	})
	return nil
}

// Depart removes the host's interfaces, and only then returns its addresses. The other hosts' timeout makes up for any step that fails.
func (ps *Parts) Depart(ctx context.Context) {
	ps.Departing.Store(true)
	err := within(ctx, unwireTimeout, ps.unwire)
	if err == nil {
		err = errors.Join(within(ctx, farewellTimeout, ps.returnAddresses), within(ctx, farewellTimeout, ps.announceDeparture))
	}
	if err != nil {
		ps.Log.Warn("cannot finish leaving the network; the other hosts forget this one after its timeout", "timeout", ps.Cfg.Ephemeral, "err", err)
		return
	}
	ps.Log.Info("this ephemeral host has left its network")
}

func within(ctx context.Context, limit time.Duration, step func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return step(ctx)
}

// unwire takes the containers and the host itself off the network.
func (ps *Parts) unwire(ctx context.Context) error {
	if err := ps.attach.Withdrawals.Depart(ctx); err != nil {
		return err
	}
	if ps.plane.Bridge != nil {
		return ps.plane.Bridge.Reset()
	}
	ps.wiring.Ports.RemoveSegments()
	return ps.wiring.Rootless.Reset()
}

func (ps *Parts) returnAddresses(ctx context.Context) error {
	for _, op := range ps.All.Operations() {
		if op.Route != api.HandOver.Route {
			continue
		}
		if _, err := op.Serve(ctx, func(any) error { return nil }); err != nil {
			return fmt.Errorf("not all hosts that have lent it addresses have answered: %w", err)
		}
	}
	return nil
}

func (ps *Parts) announceDeparture(ctx context.Context) error {
	ps.names.Server.Leave(ctx)
	return ps.cluster.Mesh.Apply(ctx, peer.Reset{Peer: ps.Name})
}
