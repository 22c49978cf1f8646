package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"
)

// expel cuts hosts off, and then takes over what they owned of the address range.
func (inv *invocation) expel(c *cli.Context) error {
	for _, peer := range c.Args().Slice() {
		name, err := inv.client().Expel(c.Context, peer)
		if err != nil {
			return err
		}
		name = strings.TrimSpace(name)
		text, err := inv.patiently(c, func(ctx context.Context) (string, error) { return inv.client().RemovePeer(ctx, name) })
		switch {
		case isAbsent(err): // addresses are not allocated here
		case err != nil:
			_, message := inv.outcome(err)
			return &exitError{codeFailed, fmt.Sprintf("%s is expelled, but its addresses are not taken over: %s\nTry 'weave rmpeer %s'", peer, message, name)}
		default:
			if err := inv.print(text, nil); err != nil {
				return err
			}
		}
	}
	return nil
}

func (inv *invocation) admit(c *cli.Context) error {
	for _, peer := range c.Args().Slice() {
		if _, err := inv.client().Admit(c.Context, peer); err != nil {
			return err
		}
	}
	return nil
}
