package cli

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/lab"
)

const shortestFlap = time.Millisecond

// faultVerbs returns the commands of lab that change links, and all of their flags.
func faultVerbs(apply func(*cli.Context, lab.Fault) error) ([]*cli.Command, []cli.Flag) {
	flags := under[cli.Flag]("Options of faults",
		&cli.BoolFlag{Name: "one-way", Usage: "only from the first group to the second"},
		&cli.StringFlag{Name: "every", Usage: "flap: `time` for which links stay down, and then up", Value: "10s"},
		&cli.StringFlag{Name: "delay", Usage: "link: one-way `time`, such as 40ms"},
		&cli.StringFlag{Name: "jitter", Usage: "link: the delay varies by up to this `time`"},
		&cli.BoolFlag{Name: "reorder", Usage: "link: let jitter reorder packets"},
		&cli.StringFlag{Name: "loss", Usage: "link: `percentage` of packets to drop, such as 1%"},
		&cli.StringFlag{Name: "rate", Usage: "link: limit the `rate`, such as 20mbit"},
		&cli.BoolFlag{Name: "clear", Usage: "link: first remove delay, jitter, loss and rate"},
	)
	oneWay, every, shape := flags[:1], flags[1:2], flags[2:]
	verb := func(name, args, usage string, own []cli.Flag, fill func(*cli.Context, *lab.Fault) error) *cli.Command {
		return &cli.Command{Name: name, ArgsUsage: args, Usage: usage, Flags: slices.Concat(oneWay, own), Action: func(c *cli.Context) error {
			f := lab.Fault{Groups: c.Args().Slice(), OneWay: c.Bool("one-way")}
			if err := fill(c, &f); err != nil {
				return misused(c.Command, err.Error())
			}
			return apply(c, f)
		}}
	}
	return []*cli.Command{
		verb("cut", "<nodes> ...", "drop all frames between groups of nodes", nil, func(_ *cli.Context, f *lab.Fault) error {
			f.Cut = new(true)
			return nil
		}),
		verb("flap", "<nodes> ...", "cut and heal them in turn", every, func(c *cli.Context, f *lab.Fault) (err error) {
			f.Flap, err = parsedFlag(c, "every", parseFlap)
			return err
		}),
		verb("heal", "[<nodes> ...]", "end cuts and flaps, by default all", nil, func(_ *cli.Context, f *lab.Fault) error {
			f.Cut, f.Flap = new(false), new(time.Duration(0))
			return nil
		}),
		verb("link", "[<nodes> ...]", "set delay, jitter, loss or rate, by default of all links", shape, func(c *cli.Context, f *lab.Fault) error {
			if !slices.ContainsFunc(shape, func(flag cli.Flag) bool { return c.IsSet(flag.Names()[0]) }) {
				return errors.New("nothing to change: give --delay, --jitter, --loss, --rate or --clear")
			}
			var errs [4]error
			f.Delay, errs[0] = parsedFlag(c, "delay", lab.ParseTime)
			f.Jitter, errs[1] = parsedFlag(c, "jitter", lab.ParseTime)
			f.Loss, errs[2] = parsedFlag(c, "loss", lab.ParseLoss)
			f.Rate, errs[3] = parsedFlag(c, "rate", lab.ParseRate)
			if f.Clear = c.Bool("clear"); c.IsSet("reorder") {
				f.Reorder = new(c.Bool("reorder"))
			}
			return errors.Join(errs[:]...)
		}),
	}, flags
}

func parseFlap(text string) (time.Duration, error) {
	period, err := lab.ParseTime(text)
	if err == nil && period < shortestFlap {
		err = fmt.Errorf("should be at least %v; 'weave lab heal' ends a flap", shortestFlap)
	}
	return period, err
}

// parsedFlag parses the value of a flag. It returns nil if the flag is not set and has no default.
func parsedFlag[T any](c *cli.Context, name string, parse func(string) (T, error)) (*T, error) {
	if !c.IsSet(name) && c.String(name) == "" {
		return nil, nil
	}
	value, err := parse(c.String(name))
	if err != nil {
		return nil, fmt.Errorf("invalid value %q for %s: %w", c.String(name), dashed(name), err)
	}
	return &value, nil
}
