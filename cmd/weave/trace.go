package main

import "github.com/urfave/cli/v2"

func (inv *invocation) traceVerb() *cli.Command {
	return &cli.Command{Name: "trace", Usage: "explain what happens to a packet between two containers"}
}
