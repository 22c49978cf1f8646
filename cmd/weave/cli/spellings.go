package cli

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
)

// respell rewrites positional arguments in the form that the command's ArgsUsage shows. A final <port> may be joined to the argument before
// it, and becomes 80 or tcp/80. The two halves of <host>:<port> may be separate arguments.
func respell(v *cli.Command, args []string) []string {
	fields := strings.Fields(strings.NewReplacer("[", "", "]", "").Replace(v.ArgsUsage))
	args = slices.Clone(args)
	if i := slices.Index(fields, "<port>"); i > 0 {
		if len(args) == i {
			if container, port, found := api.CutPort(args[i-1]); found {
				args = append(args[:i-1], container, port)
			}
		}
		if len(args) > i {
			args[i] = api.ProtocolFirst(args[i])
		}
	}
	for i := slices.IndexFunc(fields, func(f string) bool { return strings.HasSuffix(f, ":<port>") }); i >= 0 && i < len(args); i++ {
		switch container, port, found := api.CutPort(args[i]); {
		case found && !strings.HasPrefix(args[i], "["): // a peer's name needs brackets
			args[i] = api.JoinPort(container, port)
		case !found && i+1 < len(args) && isPort(args[i+1]):
			args = slices.Replace(args, i, i+2, api.JoinPort(args[i], args[i+1]))
		}
	}
	return args
}

func isPort(text string) bool {
	_, _, ok := api.SplitPort(text)
	return ok
}

// protocolsLast applies api.ProtocolLast to the values of a flag.
func protocolsLast(c *cli.Context, name string) (values []string) {
	for _, text := range c.StringSlice(name) {
		values = append(values, api.ProtocolLast(text))
	}
	return values
}

// localTarget removes @HOST from the target of a command that acts only on this host. It fails if HOST is another host. A namespace may
// have @ in its name, so a target stays as it is if it names one, or if no host is called HOST.
func (inv *invocation) localTarget(c *cli.Context, target string) (string, error) {
	_, host, found := api.CutHost(target)
	if !found || strings.HasPrefix(target, "/") {
		return target, nil
	}
	if _, err := os.Stat("/run/netns/" + target); err == nil {
		return target, nil
	}
	report, running := inv.Report(c.Context)
	if !running { // the command's own request says why
		return target, nil
	}
	self := api.Peer{Name: report.Router.Name, NickName: report.Router.NickName}
	name, there := api.AtHost(target, append(report.Router.Peers, self), func(p api.Peer) (string, string) { return p.Name, p.NickName })
	if slices.ContainsFunc(there, func(p api.Peer) bool { return p.Name == self.Name }) {
		return name, nil
	}
	if there != nil {
		host = target[len(name)+1:]
		remedy := "Run the command on " + host + "."
		if findFlag(c.Command.Flags, "all-hosts") != nil {
			remedy = "Add --all-hosts, or run the command on " + host + "."
		}
		return "", usageError(fmt.Sprintf("%s: %s is on another host; this command acts only on %s", fullName(c.Command), target, report.Router.NickName), remedy)
	}
	inv.Warn("no reachable host is called %q, so all of %q is taken for a name; 'weave status peers' lists the hosts", host, target)
	return target, nil
}
