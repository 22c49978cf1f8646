package cli

import (
	"cmp"
	"errors"
	"os"
	"strconv"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/platform/kubernetes"
	"weave.example/weave/internal/tool/migrate"
)

// kubeStatus is where a node serves metrics. As in Weave Net, it listens on all addresses.
const kubeStatus = "0.0.0.0:6782"

// kubeVerb returns the command that the add-on's pods run. It also takes the options of launch.
func (inv *invocation) kubeVerb() *cli.Command {
	flags := []cli.Flag{
		&cli.StringFlag{Name: "node", Usage: "`name` of this node", DefaultText: "$NODE_NAME"},
		&cli.StringFlag{Name: "pod", Usage: "`name` of this pod", DefaultText: "$POD_NAME"},
		&cli.StringFlag{Name: "kubeconfig", Usage: "kubeconfig `file` for the API server", DefaultText: "the pod's service account"},
		&cli.StringFlag{Name: "secret", Usage: "`file` with the network's passwords, watched for changes", Value: "/etc/weave/secret/password"},
		&cli.StringFlag{Name: "probe", Usage: "only check whether the running pod is `ready` or alive"},
	}
	return &cli.Command{
		Name: "kube", Usage: "run weave on a Kubernetes node; packaging/kubernetes/weave.yaml runs it", Before: inv.prepareLaunch, Action: inv.kube,
		Description: "Takes the options of 'weave launch', too, such as --ipalloc-range and --mtu.",
		Flags:       append(flags, hidden(launchFlags())...),
	}
}

func (inv *invocation) kube(c *cli.Context) error {
	if what := c.String("probe"); what != "" {
		return kubernetes.QueryProbe(kubernetes.ProbeSocket(), what)
	}
	if err := launch.CheckLevel(c.String("log-level")); err != nil {
		return err
	}
	node := cmp.Or(c.String("node"), os.Getenv("NODE_NAME"))
	pod := kubernetes.Pod{
		Host: &inv.Host, Node: node, Name: cmp.Or(c.String("pod"), os.Getenv("POD_NAME")),
		Kubeconfig: c.String("kubeconfig"), Secret: c.String("secret"), NoV6: c.IsSet("ipalloc-range-v6") || !c.Bool("ipv6"),
		Log: launch.NewLogger(inv.Stderr, c.String("log-level")), Predecessor: &migrate.Addon{},
		Options: func(plan kubernetes.Plan) (launch.Options, error) {
			return inv.kubeOptions(c, node, plan)
		},
	}
	if c.IsSet("ipalloc-range") {
		pod.Range = new(c.String("ipalloc-range"))
	}
	return pod.Run(c.Context)
}

// kubeOptions writes a plan into the options of launch, and reads those. It keeps the values that the user gave.
func (inv *invocation) kubeOptions(c *cli.Context, node string, plan kubernetes.Plan) (launch.Options, error) {
	given := map[string]string{
		"nickname": node, "port": strconv.Itoa(config.DefaultPort), "runtime": "none", "plugin": "false", "proxy": "false", "no-dns": "true",
		"status-addr": kubeStatus, "ipalloc-range": plan.Range.String(),
	}
	var errs []error
	for name, value := range given {
		if !c.IsSet(name) {
			errs = append(errs, c.Set(name, value))
		}
	}
	for _, p := range plan.Peers {
		errs = append(errs, c.Set(peerFlag, p))
	}
	if err := errors.Join(errs...); err != nil {
		return launch.Options{}, err
	}
	opts, err := readOptions(c, inv.Dirs)
	return opts, inv.file.locate(err)
}
