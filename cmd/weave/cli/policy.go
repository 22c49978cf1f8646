package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/textfile"
	"weave.example/weave/internal/view/console"
	"weave.example/weave/internal/view/render"
)

// maxPolicyFile is the size in bytes of the longest policy in UTF-16, with a byte order mark.
const maxPolicyFile = 2*config.MaxPolicy + 2

func (inv *invocation) policyVerb() *cli.Command {
	return &cli.Command{Name: "policy", Usage: "set which containers may connect to each other", Subcommands: inv.policySubcommands()}
}

// policySubcommands returns the subcommands of policy.
func (inv *invocation) policySubcommands() []*cli.Command {
	return []*cli.Command{
		{
			Name: "set", ArgsUsage: "<file>", Usage: "replace the policy by a file; - is standard input",
			Flags: []cli.Flag{
				&cli.BoolFlag{Name: "audit", Usage: "keep the policy in force; 'weave flows --denied' lists what this one would deny"},
				&cli.BoolFlag{Name: "dry-run", Usage: "only print what would change"},
			},
			Description: "It prints the statements that change, and the running services that lose all incoming or all outgoing connections.",
			Action:      inv.setPolicy,
		},
		inv.suggestCommand(),
		{
			Name: "show", Usage: "print the policy",
			Flags: []cli.Flag{
				&cli.BoolFlag{Name: "draft", Usage: "print the draft that is audited beside the enforced policy"},
				&cli.BoolFlag{Name: "overruled", Usage: "print the policy that was lost when hosts with different ones met"},
			},
			Action: func(c *cli.Context) error {
				op := api.GetPolicy
				switch {
				case c.Bool("draft") && c.Bool("overruled"):
					return misused(c.Command, "give either --draft or --overruled")
				case c.Bool("draft"):
					op = api.GetDraftPolicy
				case c.Bool("overruled"):
					op = api.GetOverruledPolicy
				}
				return inv.Print(client.Text(c.Context, inv.Client(), op, api.None{}))
			},
		},
		{
			Name: "clear", Aliases: []string{"remove"}, Usage: "remove the policy: everything is allowed",
			Action: func(c *cli.Context) error { return client.Do(c.Context, inv.Client(), api.ClearPolicy, api.None{}) },
		},
		{
			Name: "undo", Usage: "return to the policy before the last change",
			Action: func(c *cli.Context) error { return client.Do(c.Context, inv.Client(), api.UndoPolicy, api.None{}) },
		},
		listing(&cli.Command{
			Name: "status", Aliases: []string{"list", "ls"}, Usage: "show groups, rules and this host's counters",
			Action: func(c *cli.Context) error {
				s, err := client.Get(c.Context, inv.Client(), api.GetPolicyStatus)
				if err != nil {
					return err
				}
				return printList(inv, c, s, render.Policy(s))
			},
		}),
		listing(&cli.Command{
			Name: "test", ArgsUsage: "<end> <end> [<port>]", Usage: "check a connection; the port is 80, 53/udp or icmp, for example",
			Description: "The exit code is 2 if the policy denies it.", Action: inv.testPolicy,
		}),
	}
}

// setPolicy sets or audits a policy, and prints how it differs from the one that was enforced.
func (inv *invocation) setPolicy(c *cli.Context) error {
	text, err := readPolicy(c.Context, c.Args().First())
	if err != nil {
		return err
	}
	source := api.PolicySource{Text: text}
	enforce := !c.Bool("audit") && !c.Bool("dry-run")
	change, err := client.Call(c.Context, inv.Client(), api.PreviewPolicy, source)
	switch {
	case api.KindOf(err) == api.KindUnsupported && enforce: // an audit fails instead, because such a daemon would lift the enforced policy
		return client.Do(c.Context, inv.Client(), api.SetPolicy, source)
	case err != nil:
	case c.Bool("dry-run"):
		for _, doubt := range change.Doubts {
			inv.Warn("%s", doubt)
		}
	case enforce:
		err = client.Do(c.Context, inv.Client(), api.SetPolicy, source)
	default:
		err = client.Do(c.Context, inv.Client(), api.AuditPolicy, source)
	}
	return inv.Print(render.PolicyChange(change, enforce), err)
}

// testPolicy prints the policy's verdict on a connection. A denial has its own exit code.
func (inv *invocation) testPolicy(c *cli.Context) error {
	v, err := client.Call(c.Context, inv.Client(), api.TestPolicy, flowOf(c))
	if err != nil {
		return err
	}
	if v.Lapse != nil {
		inv.Warn("this host does not enforce the policy: %s", v.Lapse)
	}
	if v.Dispute != "" {
		inv.Warn("%s", v.Dispute)
	}
	if !v.Allowed && v.From.Address == v.To.Address {
		inv.Warn("both ends have one address, so their packets do not enter the network, and no policy stops them")
	}
	for _, warning := range v.Elsewhere {
		inv.Warn("%s", warning)
	}
	for _, end := range []api.PolicyEnd{v.From, v.To} {
		if end.Unknown {
			inv.Warn("weave does not know all names and labels of %s, so every deny rule that may match it applies; "+
				"let weave on its host reach the engine's API, such as podman.socket", end.Name)
		}
		if v.Apart && end.Name != "" && end.Peer == "" {
			inv.Warn("the client %s is in a separate network only once it has connected; 'weave client list' shows its networks", end.Name)
		}
	}
	if err := printList(inv, c, v, render.Verdict(v)); err != nil || v.Allowed {
		return err
	}
	return console.Exit(console.CodeDenied, "")
}

// readPolicy reads and decodes a policy from a file, or from standard input for "-".
func readPolicy(ctx context.Context, path string) (string, error) {
	text, err := readText(ctx, path, maxPolicyFile)
	if errors.Is(err, textfile.ErrTooLarge) || len(text) > config.MaxPolicy {
		return "", fmt.Errorf("the policy is too large: the limit is %d KiB (%d bytes) in UTF-8; remove comments, or combine rules with groups and lists of ports",
			config.MaxPolicy>>10, config.MaxPolicy)
	}
	return text, err
}

// flowOf returns the flow that a command's arguments name: two ends, and optionally a port.
func flowOf(c *cli.Context) api.Flow {
	return api.Flow{From: c.Args().Get(0), To: c.Args().Get(1), Service: c.Args().Get(2)}
}
