package podman

import (
	"context"
	"os"
	"path/filepath"
	"strconv"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/platform/podman/plugin"
	"weave.example/weave/internal/view/console"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/sandbox"
)

// PluginVerb is the command that Podman and netavark run for weave's networks, through a script named after the driver.
const PluginVerb = "netavark"

// RunPlugin serves one request of the netavark plugin protocol, with the daemon of d.
func RunPlugin(ctx context.Context, out console.Streams, d launch.Dirs, args []string) (err error) {
	if len(args) == 2 && args[0] == "hold" {
		return plugin.Hold(args[1], os.Stdout)
	}
	if len(args) >= 2 && args[0] == adaptCommand {
		if code := plugin.Adapt(ctx, args[1], args[2:], os.Stdin, os.Stdout, os.Stderr); code != 0 {
			return console.Exit(code, "")
		}
		return nil
	}
	uid, _ := strconv.Atoi(os.Getenv(envRootlessUID)) // 0 for root's Podman
	if uid != 0 && os.Getenv("WEAVE_RUN_DIR") == "" { // root installed the driver for all users, and each has a separate daemon
		if d, err = launch.DirsOf(uid); err != nil {
			return err
		}
	}
	d = d.OnThisMachine()
	conf := currentConfig()
	conf.uid = uid
	p := plugin.Plugin{
		Client: d.NewClient(out), Version: api.Version, AwaitStart: d.AwaitStart, Rootless: uid != 0, Socket: filepath.Join(d.Run, api.SocketName),
		Holder: []string{sandbox.Executable(), PluginVerb, "hold"}, Labels: LabelsFromEvents, Stderr: out.Stderr,
		Configured: func() runtime.HostSubnets { return conf.subnets(os.Getenv) },
		Pasta:      func() bool { return conf.forwardsByPasta(os.Getenv) },
	}
	if code := p.Run(ctx, args, os.Stdin, os.Stdout); code != 0 {
		return console.Exit(code, "")
	}
	return nil
}
