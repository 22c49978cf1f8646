package main

import (
	"context"
	"net/url"

	"github.com/urfave/cli/v2"
)

// exposeFlags are those of expose.
func exposeFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringSliceFlag{Name: "publish", Usage: "forward a port of this host into the network, by a `mapping`"},
		&cli.StringSliceFlag{Name: "import", Usage: "forward a port in the network to one of this host, by a `mapping`"},
		&cli.StringSliceFlag{Name: "h", Usage: "full `name` to register for these addresses, such as gate.weave.local"},
		&cli.BoolFlag{Name: "without-masquerade", Usage: "route packets in and out of the network without NAT"},
		waitFlag(),
	}
}

// portFlags are those of hide: ports without where they lead.
func portFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringSliceFlag{Name: "publish", Usage: "remove this published `port`, and no address unless one is given"},
		&cli.StringSliceFlag{Name: "import", Usage: "the same of an imported `port`"},
	}
}

// exposeForm reads the arguments: addresses only.
func exposeForm(c *cli.Context) (url.Values, error) {
	for _, arg := range c.Args().Slice() {
		if !looksLikeAddress(arg) {
			return nil, misused(c.Command, "'"+arg+"' is no address")
		}
	}
	if err := checkAddresses(c, c.Args().Slice()); err != nil {
		return nil, err
	}
	if len(c.StringSlice("h")) > 1 {
		return nil, misused(c.Command, "one -h at a time")
	}
	form := url.Values{
		"addr": c.Args().Slice(), "fqdn": c.StringSlice("h"), "publish": c.StringSlice("publish"), "import": c.StringSlice("import"),
	}
	if c.Bool("without-masquerade") {
		form.Set("without-masquerade", "true")
	}
	return form, nil
}

func (inv *invocation) expose(c *cli.Context) error {
	form, err := exposeForm(c)
	if err != nil {
		return err
	}
	return inv.print(inv.patiently(c, func(ctx context.Context) (string, error) { return inv.client().Expose(ctx, form) }))
}

func (inv *invocation) hide(c *cli.Context) error {
	form, err := exposeForm(c)
	if err != nil {
		return err
	}
	return inv.print(inv.client().Hide(c.Context, form))
}
