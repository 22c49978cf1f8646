package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/platform/swarm"
	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/internal/view/console"
	"weave.example/weave/runtime/docker"
	"weave.example/weave/runtime/sandbox"
)

func (inv *invocation) managedVerb() *cli.Command {
	return &cli.Command{Name: "managed-plugin", Hidden: true, Usage: "what Docker runs as a managed plugin", Action: inv.managedPlugin}
}

// managedPlugin is the entry point of Docker's managed plugin.
func (inv *invocation) managedPlugin(c *cli.Context) error {
	l, err := swarm.Listener()
	if err != nil {
		return err
	}
	level := envOr("LOG_LEVEL", "info")
	if err := launch.CheckLevel(level); err != nil {
		return err
	}
	log := launch.NewLogger(inv.Stderr, level)
	ctx, stop := wait.Interruptible(c.Context)
	defer stop()
	if l == nil {
		l, err := swarm.EnterHost()
		if l == nil {
			return err
		}
		return swarm.Refuse(ctx, l, err, log)
	}
	if !inv.Dirs.Launched() && !saysWhoJoins(os.Getenv) {
		return swarm.Refuse(ctx, l, errPluginPassword, log)
	}
	engine, err := docker.Open(config.EngineDocker, dockerEndpoint())
	if err != nil {
		return err
	}
	p := swarm.Plugin{
		Socket: filepath.Join(inv.Dirs.Run, config.SwarmSocket), Managers: engine.SwarmManagers, Log: log,
		Instance: func(ctx context.Context) string {
			id, _ := client.Get(ctx, inv.Client(), api.GetInstance)
			return id
		},
		Launch: func(ctx context.Context) (bool, error) { return launchAsPlugin(ctx, log) },
		Stop: func(ctx context.Context) error {
			_, err := inv.EnsureStopped(ctx)
			return err
		},
		Connect: func(ctx context.Context, peers []string) error {
			return client.Do(ctx, inv.Client(), api.Connect, api.Targets{Peers: peers})
		},
	}
	return p.Run(ctx, l)
}

var errPluginPassword = errors.New("weave's plugin needs a password, the same on all nodes: run 'docker plugin disable -f weave/net', " +
	"'docker plugin set weave/net WEAVE_PASSWORD=…' and 'docker plugin enable weave/net'. If no task has run in this network, create it again. " +
	"With WEAVE_OPEN=1 instead, anyone who reaches a node can join")

// saysWhoJoins reports whether the plugin's settings say who may join. Otherwise each new node would make a password of its own.
func saysWhoJoins(getenv func(string) string) bool {
	open, _ := spelling.Switch(getenv("WEAVE_OPEN"))
	byOption := regexp.MustCompile(`(^|\s)--?(password|join|open|config)\b`).MatchString(getenv("EXTRA_ARGS"))
	return open || byOption || getenv("WEAVE_PASSWORD") != ""
}

// launchAsPlugin runs 'weave launch' with the plugin's settings. It turns off the network driver and the proxy, which could deadlock:
// dockerd waits for them while it starts, and the plugin waits for dockerd.
func launchAsPlugin(ctx context.Context, log *slog.Logger) (started bool, err error) {
	args := append([]string{"launch", "--plugin=false", "--proxy=false"}, pluginSettings(os.Getenv)...)
	cmd := exec.CommandContext(ctx, sandbox.Executable(), args...)
	cmd.Env = append(os.Environ(), launch.EnvUnmarked+"=1") // dockerd starts the plugin at boot
	var said bytes.Buffer
	cmd.Stderr = &said
	err = cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == console.CodeRunning {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("%s (%w)", strings.TrimSpace(said.String()), err)
	}
	for _, why := range pluginWarnings(os.Getenv, said.String()) {
		log.Warn(why)
	}
	return true, nil
}

// pluginSettings returns flags for those variables of 'docker plugin set' that launch does not read itself.
func pluginSettings(getenv func(string) string) (flags []string) {
	for _, s := range []struct{ variable, flag string }{{"IPALLOC_RANGE", "ipalloc-range"}, {"LOG_LEVEL", "log-level"}} {
		if value := getenv(s.variable); value != "" {
			flags = append(flags, "--"+s.flag+"="+value)
		}
	}
	if on, ok := spelling.Switch(getenv("WEAVE_MULTICAST")); ok && !on {
		flags = append(flags, "--no-multicast-route")
	}
	return append(flags, strings.Fields(getenv("EXTRA_ARGS"))...)
}

// pluginWarnings returns the warnings among what launch said, and those about the plugin's own settings.
func pluginWarnings(getenv func(string) string, said string) (why []string) {
	for line := range strings.Lines(said) {
		if text, ok := strings.CutPrefix(strings.TrimSpace(line), console.WarningPrefix); ok {
			why = append(why, text)
		}
	}
	if _, ok := spelling.Switch(cmp.Or(getenv("WEAVE_MULTICAST"), "1")); !ok {
		why = append(why, fmt.Sprintf("WEAVE_MULTICAST=%q is ignored: it is 1 or 0", getenv("WEAVE_MULTICAST")))
	}
	if strings.ContainsAny(spelling.Plain(getenv("EXTRA_ARGS")), `"'`) {
		why = append(why, "EXTRA_ARGS is split at spaces, and its quotes become part of the values")
	}
	return why
}
