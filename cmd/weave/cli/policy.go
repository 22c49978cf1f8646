package cli

import (
	"fmt"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/console"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/textfile"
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
			Action: func(c *cli.Context) error {
				text, err := readPolicy(c.Args().First())
				if err != nil {
					return err
				}
				return inv.Client().SetPolicy(c.Context, text)
			},
		},
		{
			Name: "show", Usage: "print the policy",
			Action: func(c *cli.Context) error { return inv.Print(inv.Client().Policy(c.Context)) },
		},
		{
			Name: "clear", Aliases: []string{"remove"}, Usage: "remove the policy: everything is allowed",
			Action: func(c *cli.Context) error { return inv.Client().ClearPolicy(c.Context) },
		},
		{
			Name: "status", Aliases: []string{"list"}, Usage: "show groups, rules and this host's counters",
			Action: func(c *cli.Context) error { return inv.Print(inv.Client().PolicyStatus(c.Context)) },
		},
		{
			Name: "test", ArgsUsage: "<end> <end> [<port>]", Usage: "check a connection; the port is 80, udp/53 or icmp, for example",
			Action: inv.testPolicy,
		},
	}
}

// testPolicy prints the policy's verdict on a connection. A denial has its own exit code.
func (inv *invocation) testPolicy(c *cli.Context) error {
	v, err := inv.Client().TestPolicy(c.Context, c.Args().Get(0), c.Args().Get(1), c.Args().Get(2))
	if err != nil {
		return err
	}
	if err := inv.Print(v.String(), nil); err != nil || v.Allowed {
		return err
	}
	return console.Exit(console.CodeDenied, "")
}

// readPolicy reads and decodes a policy from a file, or from standard input for "-".
func readPolicy(path string) (string, error) {
	tooLarge := fmt.Errorf("the policy is too large: the limit is %d KiB (%d bytes) in UTF-8; remove comments, or combine rules with groups and lists of ports",
		config.MaxPolicy>>10, config.MaxPolicy)
	raw, err := readInput(path, maxPolicyFile)
	if len(raw) > maxPolicyFile {
		return "", tooLarge
	}
	if err != nil {
		return "", err
	}
	text, err := textfile.Decode(raw)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	if len(text) > config.MaxPolicy {
		return "", tooLarge
	}
	return text, nil
}
