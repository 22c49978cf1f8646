package main

import "github.com/urfave/cli/v2"

func (inv *invocation) uiVerb() *cli.Command {
	return &cli.Command{Name: "ui", Usage: "print the address of the page that shows the network"}
}
