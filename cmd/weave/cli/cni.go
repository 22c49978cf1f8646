package cli

import (
	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/platform/kubernetes"
)

func (inv *invocation) cniVerb() *cli.Command {
	return &cli.Command{
		Name: "setup-cni", Usage: "install weave's plugins for container runtimes that use CNI",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "remove", Usage: "undo it"},
			&cli.StringFlag{Name: "bin-dir", Usage: "put the plugins into this `directory`", Value: kubernetes.CNIBinDir},
			&cli.StringFlag{Name: "conf-dir", Usage: "write the network's configuration to this `directory`", Value: kubernetes.CNIConfDir},
			&cli.BoolFlag{Name: "copy", Usage: "install copies instead of links, as needed from inside a container"},
		},
		Action: func(c *cli.Context) error {
			if c.Bool("remove") {
				inv.warnIdle(c, when("with --remove"), "copy")
				return kubernetes.RemoveCNI(c.String("bin-dir"), c.String("conf-dir"))
			}
			return kubernetes.SetUpCNI(inv.Streams, inv.Dirs, c.String("bin-dir"), c.String("conf-dir"), c.Bool("copy"))
		},
		Description: "Such runtimes are containerd, CRI-O and Podman with its CNI backend, also under Kubernetes.",
	}
}
