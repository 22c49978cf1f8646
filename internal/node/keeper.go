package node

import (
	"context"
	"os"

	"weave.example/weave/internal/node/wiring/keeper"
	"weave.example/weave/internal/util/failure"
)

// inheritTaps takes a user's TAPs from the previous daemon's keeper, for openPorts. It must precede openStore, because a keeper
// may close them when the state file is opened.
func (n *node) inheritTaps(_ context.Context, p *part) error {
	n.closeTaps = n.keeper.Inherit(keeper.Tap)
	p.close = n.closeTaps
	return nil
}

// openKeeper runs this daemon's keeper. It follows openResolver, which ends the previous daemon's.
func (n *node) openKeeper(_ context.Context, p *part) error {
	if n.bridge != nil {
		n.bridge.KeepSenders(func(owner *os.File) {
			fds := []int{int(owner.Fd()), n.bridge.NamespaceFD()}
			n.keeper.Put(keeper.Item{Kind: keeper.Senders, Interface: n.bridge.Name(), FDs: fds})
		})
	}
	p.loop(takeQueries, "run the keeper", func(ctx context.Context) error {
		failure.Supervise(ctx, n.log, n.keeper.Run, "the helper process weave-keeper does not run; a crash would pause containers' traffic and names for longer")
		return nil
	})
	p.leave = func() {
		if n.dismantled() {
			n.keeper.Dismiss()
			return
		}
		n.names.Bequeath()
		n.leaveTransit()
		if err := n.keeper.Leave(); err != nil {
			n.log.Warn("the helper process weave-keeper does not run; the network's names do not resolve until weave runs again", "err", err)
		}
	}
	return nil
}

// leaveTransit makes the keeper follow the host's IP forwarding, if rules confine that.
func (n *node) leaveTransit() {
	if n.bridge == nil || n.cfg.SharesBridge {
		return
	}
	if found, _ := n.bridge.FollowForwarding(); found { // the keeper repeats a change that has failed
		n.keeper.Put(keeper.Item{Kind: keeper.Transit, Interface: n.bridge.Name(), FDs: []int{n.bridge.NamespaceFD()}})
	}
}
