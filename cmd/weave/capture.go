package main

import "github.com/urfave/cli/v2"

func (inv *invocation) captureVerb() *cli.Command {
	return &cli.Command{Name: "capture", Usage: "write packets as pcapng"}
}
