package cli

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/tool/lab"
	"weave.example/weave/internal/view/console"
)

const (
	defaultLabNodes = 3
	maxTopologyFile = 1 << 20 // bytes
)

// labVerb returns the command lab. It passes each action to perform.
func (inv *invocation) labVerb(perform func(*cli.Context, lab.Action) error) *cli.Command {
	name := &cli.StringFlag{Name: "name", Usage: "`name` of the lab", DefaultText: "a random one to start; $WEAVE_LAB or the only lab to control"}
	asJSON := &cli.BoolFlag{Name: "json", Usage: "print the status as JSON; at the start, once the lab is ready"}
	start := under[cli.Flag]("Options to start a lab",
		&cli.StringFlag{Name: "nodes", Usage: "`number` of nodes, n1 to nN, or their names with commas", DefaultText: "3, or none with --hosts"},
		&cli.StringFlag{Name: "hosts", Usage: "`number` of nodes that run weave, h1 to hN, or their names"},
		&cli.StringSliceFlag{Name: "nat", Usage: "put each of these `nodes` behind a NAT router that keeps ports"},
		&cli.StringSliceFlag{Name: "symmetric-nat", Usage: "put each of these `nodes` behind a NAT router that picks random ports"},
		&cli.StringFlag{Name: "file", Aliases: []string{"f"}, Usage: "read nodes, their programs and faults from a topology `file`"},
		&cli.StringSliceFlag{Name: "publish", Usage: "publish a `port` on 127.0.0.1: n1:80 at a free port, 8080:n1:80 at a fixed one"},
		&cli.BoolFlag{Name: "private", Usage: "give each node its own /tmp, /run and data directory"},
		&cli.Uint64Flag{Name: "seed", Usage: "`number` that repeats the random choices of faults", DefaultText: "a random one"},
		&cli.StringFlag{Name: "pcap", Usage: "write what each node sends and receives into this `directory`"},
		&cli.StringFlag{Name: "logs", Usage: "keep the logs and the timeline in this `directory`"},
		&cli.StringFlag{Name: "dir", Usage: "keep them and the nodes' data in this `directory`; the next lab reuses the data"},
	)
	faults, faultFlags := faultVerbs(perform)
	root := &cli.BoolFlag{Name: "root", Usage: "exec: run as root, and not as the user of the node's image"}
	timeline := &cli.BoolFlag{Name: "timeline", Usage: "logs: print the timeline of faults, starts and exits"}
	follow := &cli.BoolFlag{Name: "follow", Usage: "logs: also print new lines, until the lab ends"}
	verbs := slices.Concat([]*cli.Command{{
		Name: "exec", ArgsUsage: "<node> <program> ...", Usage: "run a program in a node", Flags: []cli.Flag{root},
		Action: func(c *cli.Context) error {
			return console.ExitWith(labClient(c).Exec(c.Args().First(), c.Bool("root"), c.Args().Tail()))
		},
	}}, faults, []*cli.Command{
		{
			Name: "logs", ArgsUsage: "[<nodes> ...]", Usage: "print the output of the nodes' programs, by default all with the timeline",
			Flags: []cli.Flag{timeline, &cli.BoolFlag{Name: follow.Name, Aliases: []string{"f"}, Usage: follow.Usage}}, // elsewhere -f is --file
			Action: func(c *cli.Context) error {
				return labClient(c).Logs(c.Context, inv.Stdout, c.Args().Slice(), c.Bool("timeline"), c.Bool("follow"))
			},
		},
		{Name: "status", Usage: "show nodes, faults and dropped frames", Flags: []cli.Flag{asJSON}, Action: inv.labStatus},
		{Name: "stop", Usage: "end a lab, and fail if it has failed", Action: func(c *cli.Context) error { return labClient(c).Stop(c.Context) }},
	})
	for _, v := range verbs {
		v.Flags = append(v.Flags, name)
	}
	common := []cli.Flag{name, asJSON, root, timeline, follow}
	return &cli.Command{
		Name: "lab", ArgsUsage: "[<program> ...]", Usage: "test a distributed system in a network with faults, without root",
		UsageText: "weave lab [options] [-- <program> ...]\n       weave lab <command> [options] [arguments]",
		Description: "The first form starts nodes, runs <program> in one more node named tester, removes everything, and exits with\n" +
			"the program's code. Without <program> the lab lasts until it is interrupted or stopped. A lab needs no daemon.\n" +
			"A fault applies between the groups that it names, or between one group and all other nodes.",
		Flags: slices.Concat(common, start, faultFlags), Subcommands: verbs,
		Action: func(c *cli.Context) error {
			if i := slices.IndexFunc(faultFlags, func(f cli.Flag) bool { return c.IsSet(f.Names()[0]) }); i >= 0 {
				return misused(c.Command, dashed(faultFlags[i].Names()[0])+" belongs to a fault: give it to a command such as 'weave lab link', or in a --file")
			}
			for option, verb := range map[string]string{"root": "exec", "timeline": "logs", "follow": "logs"} {
				if c.IsSet(option) {
					return misused(c.Command, fmt.Sprintf("--%s belongs to 'weave lab %s'", option, verb))
				}
			}
			cfg, command, err := inv.labConfig(c)
			if err != nil {
				return err
			}
			return console.ExitWith(lab.Run(cfg, command))
		},
	}
}

func labClient(c *cli.Context) lab.Client {
	return lab.Client{Lab: cmp.Or(c.String("name"), os.Getenv(lab.EnvLab))}
}

func applyToLab(c *cli.Context, a lab.Action) error { return labClient(c).Do(a) }

func (inv *invocation) labStatus(c *cli.Context) error {
	status, err := labClient(c).Status()
	if err != nil {
		return err
	}
	return printList(inv, c, status, status.String())
}

// labConfig returns the lab that the command line describes, and its command. The command line takes precedence over the topology file.
func (inv *invocation) labConfig(c *cli.Context) (cfg lab.Config, command []string, err error) {
	var t lab.Topology
	if c.IsSet("file") {
		if t, err = readTopology(c.Context, c.String("file")); err != nil {
			return cfg, nil, err
		}
		for _, why := range t.Warnings {
			inv.Warn("%s", why)
		}
	} else if !c.IsSet("hosts") {
		t.Nodes.Count = defaultLabNodes
	}
	if command = c.Args().Slice(); len(command) == 0 {
		command = t.Test.Line()
	}
	if cfg, err = withOptions(c, t); err != nil {
		return cfg, nil, err
	}
	for _, line := range t.Faults {
		a, err := inv.parseFault(c.Context, line)
		if err != nil {
			return cfg, nil, line.Errorf("%q: %v", line.Text, err)
		}
		cfg.Actions = append(cfg.Actions, a)
	}
	if i, err := cfg.CheckActions(); err != nil {
		return cfg, nil, t.Faults[i].Errorf("%q: %v", t.Faults[i].Text, err)
	}
	return cfg, command, nil
}

// labPort matches [HOST_PORT:]NODES:PORT.
var labPort = regexp.MustCompile(`^([0-9.:]+:)?([a-z][^:]*):([^:]+)$`)

// withOptions returns the lab of a topology, as the options change it.
func withOptions(c *cli.Context, t lab.Topology) (cfg lab.Config, err error) {
	for option, names := range map[string]*lab.Names{"nodes": &t.Nodes, "hosts": &t.Hosts} {
		if n, err := strconv.Atoi(c.String(option)); err == nil {
			*names = lab.Names{Count: n}
		} else if c.IsSet(option) {
			*names = lab.Names{List: []lab.Entry{{Text: c.String(option)}}}
		}
	}
	if cfg, err = t.Config(); err != nil {
		return cfg, err
	}
	if len(cfg.Nodes) == 0 && c.IsSet("file") {
		return cfg, fmt.Errorf("%s has no nodes or hosts: add a line such as \"nodes: 3\"", c.String("file"))
	}
	given := lab.Config{Nodes: slices.Clone(cfg.Nodes)} // the options may contradict the file, but not each other
	for i := range given.Nodes {
		given.Nodes[i].NAT = ""
	}
	for option, kind := range map[string]lab.NAT{"nat": lab.Cone, "symmetric-nat": lab.Symmetric} {
		for _, list := range c.StringSlice(option) {
			if err := given.SetNAT(list, kind); err != nil {
				return cfg, fmt.Errorf("--%s: %w", option, err)
			}
		}
	}
	for i, n := range given.Nodes {
		cfg.Nodes[i].NAT = cmp.Or(n.NAT, cfg.Nodes[i].NAT)
		if setup := cfg.Setups[n.Name]; c.Bool("private") {
			setup.Private = true
			cfg.Setups[n.Name] = setup
		}
	}
	for _, text := range protocolsLast(c, "publish") {
		m := labPort.FindStringSubmatch(text)
		if m == nil {
			return cfg, fmt.Errorf("invalid value %q for --publish: should be like n1:80, 8080:n1:80 or n1..n3:53/udp", text)
		}
		if err := cfg.Publish(m[2], m[1]+m[3]); err != nil {
			return cfg, fmt.Errorf("--publish: %w", err)
		}
	}
	cfg.Dir, cfg.Logs = c.String("dir"), c.String("logs")
	cfg.Name, cfg.Capture, cfg.JSON = cmp.Or(c.String("name"), fmt.Sprintf("%08x", rand.Uint32())), c.String("pcap"), c.Bool("json")
	switch {
	case c.IsSet("seed"):
		cfg.Seed = c.Uint64("seed")
	case t.Seed != nil:
		cfg.Seed = *t.Seed
	default:
		cfg.Seed = uint64(rand.Uint32()) // short to type, and exact in every JSON parser
	}
	return cfg, cfg.Check()
}

// parseFault parses a fault of a topology file, which is written as on the command line.
func (inv *invocation) parseFault(ctx context.Context, entry lab.Entry) (fault lab.Action, err error) {
	words := strings.Fields(entry.Text)
	known, _ := faultVerbs(nil)
	if len(words) == 0 || !slices.ContainsFunc(known, func(v *cli.Command) bool { return v.Name == words[0] }) {
		return fault, errors.New("a fault starts with cut, heal, link, flap, kill, restart, pause or resume; within [ ], put one with a comma in quotes")
	}
	v := inv.labVerb(func(c *cli.Context, f lab.Action) error {
		if fault = f; c.IsSet("name") {
			return errors.New("the faults of a file apply to its own lab: leave out --name")
		}
		return nil
	})
	app := newApp([]*cli.Command{v}, io.Discard)
	line, err := normalize(v, words)
	switch {
	case errors.Is(err, flag.ErrHelp):
		return fault, errors.New("'weave lab --help' explains the options")
	case err != nil:
		return fault, err
	}
	for _, why := range doubtfulFlags(v, line) {
		inv.Warn("%v", entry.Errorf("%s", why))
	}
	err = app.RunContext(ctx, line)
	return fault, err
}

// readTopology reads a topology from a file, or from standard input for "-".
func readTopology(ctx context.Context, path string) (t lab.Topology, err error) {
	text, err := readText(ctx, path, maxTopologyFile)
	if err != nil {
		return t, err
	}
	return lab.ParseTopology(path, text)
}
