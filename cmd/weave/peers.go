package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
)

func (inv *invocation) connect(c *cli.Context) error {
	replace := c.Bool("replace")
	if c.NArg() == 0 && !replace {
		return misused(c.Command, "<peer> is missing")
	}
	return inv.client().Connect(c.Context, c.Args().Slice(), replace)
}

func (inv *invocation) forget(c *cli.Context) error {
	return inv.client().Forget(c.Context, c.Args().Slice())
}

// expel cuts hosts off from the network, names their clients, and then takes over their address ranges.
func (inv *invocation) expel(c *cli.Context) error {
	for _, peer := range c.Args().Slice() {
		name, err := inv.client().Expel(c.Context, peer)
		if err != nil {
			return err
		}
		name = strings.TrimSpace(name)
		inv.warnOfClients(c.Context, peer, name)
		text, err := inv.callWithProgress(c, func(ctx context.Context) (string, error) { return inv.client().RemovePeer(ctx, name) })
		if err != nil && !isAbsent(err) { // absent: this daemon does not allocate addresses
			_, message := inv.outcome(err)
			return &exitError{codeFailed, fmt.Sprintf("%s is expelled, but its addresses are not taken over: %s\nTry 'weave rmpeer %s'", peer, message, name)}
		}
		if err := inv.print(text, nil); err != nil {
			return err
		}
	}
	return nil
}

// warnOfClients lists the clients that an expelled host added. They stay in the network, and that host may have their keys. peer is the
// host as the user typed it, and name its peer name.
func (inv *invocation) warnOfClients(ctx context.Context, peer, name string) {
	all, err := inv.client().ListClients(ctx)
	if err != nil && !isAbsent(err) { // absent: the daemon's release has no clients
		inv.warn("cannot list the clients that %s added (%v): see 'weave client list --json'", peer, err)
	}
	var commands strings.Builder
	for _, client := range all {
		if client.AddedBy == name {
			commands.WriteString("\n  weave client remove " + client.Name)
		}
	}
	if commands.Len() > 0 {
		inv.warn("the clients that %s added stay in the network, and it may have their keys. To remove them:%s", peer, &commands)
	}
}

func (inv *invocation) admit(c *cli.Context) error {
	for _, peer := range c.Args().Slice() {
		if _, err := inv.client().Admit(c.Context, peer); err != nil {
			return err
		}
	}
	return nil
}

const (
	// progressDelay is how long a command waits silently. Then it prints what it waits for, and again whenever that changes.
	progressDelay    = 3 * time.Second
	progressInterval = time.Second
)

// waitFlag returns the flag that limits how long a command waits for other peers.
func waitFlag() cli.Flag {
	return &cli.DurationFlag{Name: "wait", Usage: "give up after this `time`, such as 30s", DefaultText: "never"}
}

// callWithProgress makes a call that may wait for other peers, within the limit of --wait. After progressDelay it prints the reason for
// waiting to stderr.
func (inv *invocation) callWithProgress(c *cli.Context, call func(context.Context) (string, error)) (string, error) {
	limit := c.Duration("wait")
	if limit < 0 {
		return "", fmt.Errorf("invalid --wait %v, should be 0 (for ever) or more", limit)
	}
	ctx, cancel := context.WithCancel(c.Context)
	if limit > 0 {
		ctx, cancel = context.WithTimeout(c.Context, limit)
	}
	defer cancel()
	stop := alongside(ctx, func(ctx context.Context) {
		reason := ""
		for pause := progressDelay; sleep(ctx, pause); pause = progressInterval {
			if now := inv.waitReason(ctx); now != reason && ctx.Err() == nil {
				reason = now
				inv.say("waiting" + reason)
			}
		}
	})
	text, err := call(ctx)
	stop()
	if limit > 0 && ctx.Err() != nil && errors.Is(err, context.DeadlineExceeded) {
		return "", &exitError{codeFailed, fmt.Sprintf("gave up after %v%s", limit, inv.waitReason(c.Context))}
	}
	return text, err
}

// waitReason returns what the daemon's pending requests wait for, prefixed by ": ", or "" if that is unknown.
func (inv *invocation) waitReason(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, progressInterval)
	defer cancel()
	text, err := inv.client().Waiting(ctx)
	text = strings.TrimSpace(text)
	if err != nil || text == "" {
		return ""
	}
	return ": " + strings.ReplaceAll(text, "\n", "; ")
}

// prime waits until the peers have agreed on how to divide the address range.
func (inv *invocation) prime(c *cli.Context) error {
	return inv.print(inv.callWithProgress(c, func(ctx context.Context) (string, error) { return "", inv.client().Prime(ctx) }))
}

// rmpeer takes over the address ranges of dead peers. After a failure it continues with the next peer.
func (inv *invocation) rmpeer(c *cli.Context) error {
	var result error
	for _, peer := range c.Args().Slice() {
		err := inv.print(inv.callWithProgress(c, func(ctx context.Context) (string, error) { return inv.client().RemovePeer(ctx, peer) }))
		if code, message := inv.outcome(err); code == codeFailed {
			inv.say(message)
			result = &exitError{codeFailed, ""}
		} else if err != nil {
			return err
		}
	}
	return result
}

// checkSpace prints how the address range is divided and any inconsistencies. With --repair it repairs them first.
func (inv *invocation) checkSpace(c *cli.Context) error {
	if c.Bool("repair") {
		if err := inv.print(inv.client().Repair(c.Context)); err != nil {
			return err
		}
	}
	text, err := inv.client().Check(c.Context)
	if isAbsent(err) {
		return &exitError{codeFailed, "weave was launched with --ipalloc-range \"\": addresses are not allocated here"}
	}
	return inv.print(text, err)
}
