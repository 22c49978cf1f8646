package main

import (
	"context"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
)

// serviceVerbs lead ports of the host to containers (export), and of its exposed addresses to elsewhere (import).
func (inv *invocation) serviceVerbs() []*cli.Command {
	return []*cli.Command{
		{
			Name: "export", ArgsUsage: "<exported> <host>:<port> ...", Usage: "forward a port of this host into the network",
			Action: inv.exportService,
		},
		{
			Name: "import", ArgsUsage: "<imported> <host>:<port> ...", Usage: "forward a name in the network to targets outside",
			Action: inv.importService,
		},
		{
			Name: "bind", ArgsUsage: "<service> <host>:<port> ...", Usage: "replace the targets of a service",
			Action: inv.changeService((*api.Client).BindService),
		},
		{Name: "remove", ArgsUsage: "<service> ...", Usage: "remove services", Action: func(c *cli.Context) error {
			for _, text := range c.Args().Slice() {
				if err := inv.client().RemoveService(c.Context, text); err != nil {
					return err
				}
			}
			return nil
		}},
		{Name: "list", Usage: "list services, and which targets answer", Action: func(c *cli.Context) error {
			return inv.print(inv.client().Services(c.Context))
		}},
	}
}

func (inv *invocation) exportService(c *cli.Context) error {
	id, err := api.ParseServiceID(c.Args().First())
	if err == nil && id.Name != "" {
		err = &exitError{codeFailed, "an export has a port of the host, [ADDRESS:]PORT, and not the name " + id.Name}
	}
	if err != nil {
		return err
	}
	return inv.changeService((*api.Client).AddService)(c)
}

func (inv *invocation) importService(c *cli.Context) error {
	id, err := api.ParseServiceID(c.Args().First())
	if err == nil && id.Name == "" {
		err = &exitError{codeFailed, "an import has a name, NAME[:PORT], and not only a port"}
	}
	if err != nil {
		return err
	}
	return inv.changeService((*api.Client).AddService)(c)
}

// changeService passes a service and its targets on.
func (inv *invocation) changeService(call func(*api.Client, context.Context, string, []string) error) cli.ActionFunc {
	return func(c *cli.Context) error { return call(inv.client(), c.Context, c.Args().First(), c.Args().Tail()) }
}
