package main

import "github.com/urfave/cli/v2"

func (inv *invocation) topVerb() *cli.Command {
	return &cli.Command{Name: "top", Usage: "watch rates, round trips and loss"}
}
