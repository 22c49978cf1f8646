package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/peer"
)

// A departure takes an ephemeral host out of its network. Unlike a reset it keeps the state file, so that the host can return with its
// key, its passwords and its peers.

const (
	unwireTimeout   = 4 * time.Second // for the removal of containers' interfaces
	farewellTimeout = 2 * time.Second // for each message to other hosts
)

// errDeparts ends the loops that could attach containers or repair interfaces. The cores run on.
var errDeparts = errors.New("the host leaves its network")

// lifetime returns the daemon's context. It ends with ctx, unless the daemon is ready by then and may have to depart first.
func (n *node) lifetime(ctx context.Context) (context.Context, context.CancelFunc) {
	if n.cfg.Ephemeral == 0 || n.cfg.Departs == nil || n.cfg.SharesBridge {
		return context.WithCancel(ctx)
	}
	n.signalled = ctx.Done()
	own, stop := context.WithCancel(context.WithoutCancel(ctx))
	release := context.AfterFunc(ctx, func() {
		if !n.ready.Load() {
			stop()
		}
	})
	context.AfterFunc(own, func() { release() })
	return own, stop
}

// openDeparture opens the loop that chooses between a stop and a departure.
func (n *node) openDeparture(_ context.Context, p *part) error {
	p.loop(answer, "wait for the shutdown", func(ctx context.Context) error {
		select {
		case <-ctx.Done():
			return nil
		case <-n.signalled:
		}
		grace, leaves := n.cfg.Departs(ctx)
		if leaves {
			n.withdrawals.AwaitStopped(ctx, grace)
		}
		if leaves && ctx.Err() == nil {
			return errDeparts
		}
		n.stop()
		return nil
	})
	return nil
}

// depart removes the host's interfaces, and only then returns its addresses. The other hosts' timeout makes up for any step that fails.
func (n *node) depart(ctx context.Context) {
	n.departing.Store(true)
	err := within(ctx, unwireTimeout, n.unwire)
	if err == nil {
		err = errors.Join(within(ctx, farewellTimeout, n.returnAddresses), within(ctx, farewellTimeout, n.announceDeparture))
	}
	if err != nil {
		n.log.Warn("cannot finish leaving the network; the other hosts forget this one after its timeout", "timeout", n.cfg.Ephemeral, "err", err)
		return
	}
	n.log.Info("this ephemeral host has left its network")
}

func within(ctx context.Context, limit time.Duration, step func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return step(ctx)
}

// unwire takes the containers and the host itself off the network.
func (n *node) unwire(ctx context.Context) error {
	if err := n.withdrawals.Depart(ctx); err != nil {
		return err
	}
	if n.bridge != nil {
		return n.bridge.Reset()
	}
	n.ports.RemoveSegments()
	return n.rootless.Reset()
}

func (n *node) returnAddresses(ctx context.Context) error {
	for _, op := range n.parts.operations() {
		if op.Route != api.HandOver.Route {
			continue
		}
		if _, err := op.Serve(ctx, func(any) error { return nil }); err != nil {
			return fmt.Errorf("not all hosts that have lent it addresses have answered: %w", err)
		}
	}
	return nil
}

func (n *node) announceDeparture(ctx context.Context) error {
	n.names.Leave(ctx)
	return n.mesh.Apply(ctx, peer.Reset{Peer: n.memory.Name})
}
