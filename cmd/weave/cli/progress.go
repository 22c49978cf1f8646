package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/util/wait"
	"weave.example/weave/internal/view/console"
)

const (
	// progressDelay is how long a command waits silently. Then it prints what it waits for, and again whenever that changes.
	progressDelay    = 3 * time.Second
	progressInterval = time.Second
)

// waitFlag returns the flag that limits how long a command waits for other peers.
func waitFlag() cli.Flag {
	return timeOption(cli.DurationFlag{Name: "wait", Usage: "give up after this `time`, such as 30s", DefaultText: "never"})
}

// callWithProgress makes a call that may wait for other peers, within the limit of --wait. After progressDelay it prints the reason for
// waiting to stderr.
func (inv *invocation) callWithProgress(c *cli.Context, call func(context.Context) (string, error)) (string, error) {
	limit := c.Duration("wait")
	if limit < 0 {
		return "", fmt.Errorf("invalid --wait %v, should be 0 (for ever) or more", limit)
	}
	ctx, cancel := context.WithCancelCause(c.Context)
	defer cancel(nil)
	if limit > 0 {
		giveUp := time.AfterFunc(limit, func() { // the daemon knows the reason only while the request waits
			cancel(console.Exit(console.CodeFailed, fmt.Sprintf("gave up after %v%s", limit, inv.WaitReason(ctx))))
		})
		defer giveUp.Stop()
	}
	stop := wait.Alongside(ctx, func(ctx context.Context) {
		reason := ""
		for pause := progressDelay; wait.Sleep(ctx, pause); pause = progressInterval {
			if now := inv.WaitReason(ctx); now != reason && ctx.Err() == nil {
				reason = now
				inv.Say("waiting" + reason)
			}
		}
	})
	text, err := call(ctx)
	stop()
	switch {
	case err != nil && c.Context.Err() != nil:
		return "", errors.New("interrupted")
	case err != nil && ctx.Err() != nil:
		return "", context.Cause(ctx)
	}
	return text, err
}
