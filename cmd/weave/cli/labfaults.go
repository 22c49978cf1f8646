package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/tool/lab"
)

const shortestFlap = time.Millisecond

// faultVerbs returns the commands of lab that cause or end a fault, and all of their flags.
func faultVerbs(perform func(*cli.Context, lab.Action) error) ([]*cli.Command, []cli.Flag) {
	flags := under[cli.Flag]("Options of faults",
		&cli.StringFlag{Name: "after", Usage: "return at once, and act after this `time`"},
		&cli.BoolFlag{Name: "one-way", Usage: "only from the first group to the second"},
		&cli.StringFlag{Name: "protocol", Usage: "only packets of this `protocol`: tcp, udp or icmp"},
		&cli.StringFlag{Name: "port", Usage: "only packets from or to this `port`"},
		&cli.StringFlag{Name: "every", Usage: "flap: `time` for which links stay down, and then up", Value: "10s"},
		&cli.StringFlag{Name: "delay", Usage: "link: one-way `time`, such as 40ms"},
		&cli.StringFlag{Name: "jitter", Usage: "link: the delay varies by up to this `time`"},
		&cli.BoolFlag{Name: "reorder", Usage: "link: let jitter reorder packets"},
		&cli.StringFlag{Name: "loss", Usage: "link: `percentage` of packets to drop, such as 1%"},
		&cli.StringFlag{Name: "duplicate", Usage: "link: `percentage` of packets to deliver twice"},
		&cli.StringFlag{Name: "corrupt", Usage: "link: `percentage` of packets in which to flip a bit"},
		&cli.StringFlag{Name: "reset", Usage: "link: `percentage` of TCP packets that reset their connection"},
		&cli.StringFlag{Name: "rate", Usage: "link: limit the `rate`, such as 20mbit"},
		&cli.BoolFlag{Name: "clear", Usage: "link: first remove all that link has set"},
		&cli.StringFlag{Name: "signal", Usage: "kill, restart: `signal` to send, such as TERM", Value: "KILL"},
		&cli.BoolFlag{Name: "no-wait", Usage: "restart: do not wait until the programs are ready"},
	)
	after, scope, every, shape, signal, restart := flags[:1], flags[1:4], flags[4:5], flags[5:14], flags[14:15], flags[14:]
	verb := func(name, args, usage string, own []cli.Flag, fill func(*cli.Context, *lab.Action) error) *cli.Command {
		return &cli.Command{Name: name, ArgsUsage: args, Usage: usage, Flags: slices.Concat(own, after), Action: func(c *cli.Context) error {
			a := lab.Action{Text: actionText(c, own)}
			wait, err := parsedFlag(c, "after", lab.ParseTime)
			if err = errors.Join(err, fill(c, &a)); err != nil {
				return misused(c.Command, err.Error())
			}
			if wait != nil {
				a.After = *wait
			}
			return perform(c, a)
		}}
	}
	ofLinks := func(name, args, usage string, own []cli.Flag, fill func(*cli.Context, *lab.Fault) error) *cli.Command {
		return verb(name, args, usage, slices.Concat(scope, own), func(c *cli.Context, a *lab.Action) (err error) {
			a.Fault = &lab.Fault{Groups: c.Args().Slice(), OneWay: c.Bool("one-way")}
			a.Fault.Match, err = lab.ParseMatch(c.String("protocol"), c.String("port"))
			return errors.Join(err, fill(c, a.Fault))
		})
	}
	ofProcesses := func(name, usage string, own []cli.Flag, sig unix.Signal) *cli.Command {
		return verb(name, "<nodes> ...", usage, own, func(c *cli.Context, a *lab.Action) error {
			a.Signal = &lab.Signal{Nodes: strings.Join(c.Args().Slice(), ","), Signal: sig, Restart: name == "restart", NoWait: c.Bool("no-wait")}
			if len(own) == 0 {
				return nil
			}
			chosen, err := parsedFlag(c, "signal", lab.ParseSignal)
			if err == nil {
				a.Signal.Signal = *chosen
			}
			return err
		})
	}
	return []*cli.Command{
		ofLinks("cut", "<nodes> ...", "drop all frames between groups of nodes", nil, func(_ *cli.Context, f *lab.Fault) error {
			f.Cut = new(true)
			return nil
		}),
		ofLinks("flap", "<nodes> ...", "cut and heal them in turn", every, func(c *cli.Context, f *lab.Fault) (err error) {
			f.Flap, err = parsedFlag(c, "every", parseFlap)
			return err
		}),
		ofLinks("heal", "[<nodes> ...]", "end cuts and flaps, by default all", nil, func(_ *cli.Context, f *lab.Fault) error {
			f.Cut, f.Flap = new(false), new(time.Duration(0))
			return nil
		}),
		ofLinks("link", "[<nodes> ...]", "set delay, loss, rate and more, by default of all links", shape, func(c *cli.Context, f *lab.Fault) error {
			if !slices.ContainsFunc(shape, func(flag cli.Flag) bool { return c.IsSet(flag.Names()[0]) }) {
				return errors.New("nothing to change: give an option such as --delay, --loss, --rate or --clear")
			}
			return readShape(c, f)
		}),
		ofProcesses("kill", "kill all processes of nodes", signal, unix.SIGKILL),
		ofProcesses("restart", "kill them, and start the nodes' programs again", restart, unix.SIGKILL),
		ofProcesses("pause", "stop all processes of nodes", nil, unix.SIGSTOP),
		ofProcesses("resume", "resume paused nodes", nil, unix.SIGCONT),
	}, flags
}

// readShape reads the options of link.
func readShape(c *cli.Context, f *lab.Fault) error {
	var errs [8]error
	f.Delay, errs[0] = parsedFlag(c, "delay", lab.ParseTime)
	f.Jitter, errs[1] = parsedFlag(c, "jitter", lab.ParseTime)
	f.Loss, errs[2] = parsedFlag(c, "loss", lab.ParsePercent)
	f.Duplicate, errs[3] = parsedFlag(c, "duplicate", lab.ParsePercent)
	f.Corrupt, errs[4] = parsedFlag(c, "corrupt", lab.ParsePercent)
	f.Reset, errs[5] = parsedFlag(c, "reset", lab.ParsePercent)
	f.Rate, errs[6] = parsedFlag(c, "rate", lab.ParseRate)
	if f.Reset != nil && c.IsSet("protocol") && !strings.EqualFold(c.String("protocol"), "tcp") {
		errs[7] = errors.New("--reset applies only to TCP: leave out --protocol")
	}
	if f.Clear = c.Bool("clear"); c.IsSet("reorder") {
		f.Reorder = new(c.Bool("reorder"))
	}
	return errors.Join(errs[:]...)
}

// actionText returns the command with its arguments, and those of the flags that are set.
func actionText(c *cli.Context, flags []cli.Flag) string {
	words := append([]string{c.Command.Name}, c.Args().Slice()...)
	for _, f := range flags {
		switch name := f.Names()[0]; {
		case takesValue(f) && c.IsSet(name):
			words = append(words, dashed(name), c.String(name))
		case c.Bool(name):
			words = append(words, dashed(name))
		}
	}
	return strings.Join(words, " ")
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
