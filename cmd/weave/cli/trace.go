package cli

import (
	"encoding/json"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/view/console"
	"weave.example/weave/internal/view/render"
)

func (inv *invocation) traceVerb() *cli.Command {
	return &cli.Command{
		Name: "trace", ArgsUsage: "<from> <to> [<port>]", Usage: "explain what happens to a packet between two containers", Action: inv.trace,
		Flags: []cli.Flag{&cli.BoolFlag{Name: "json", Usage: "print the steps and the verdict as JSON"}, networkFlag()},
		Description: "<from> is a container on any host, such as web or web@host2, or a WireGuard client.\n" +
			"<to> is a container, an address, or a name, which is looked up in <from>. Each of its replicas is traced.\n" +
			"In Kubernetes, <to> may be the name or the ClusterIP of a Service.\n" +
			"<port> is 80, 53/udp or icmp, for example; the default is icmp. db:80 is the same as db 80.\n" +
			"The exit code is 2 unless the packet arrives at all of them.",
	}
}

// trace prints the way of a packet. A packet that does not arrive has its own exit code.
func (inv *invocation) trace(c *cli.Context) error {
	flow := flowOf(c)
	flow.Network = c.String("network")
	t, err := client.Call(c.Context, inv.Client(), api.TraceFlow, flow)
	if err != nil {
		return err
	}
	text := render.Trace(t)
	if c.Bool("json") {
		encoded, _ := json.MarshalIndent(t, "", "    ") // plain data
		text = render.Visible(string(encoded)) + "\n"
	}
	if err := inv.Print(text, nil); err != nil || t.Verdict.Arrives {
		return err
	}
	return console.Exit(console.CodeDenied, "")
}
