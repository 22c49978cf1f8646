package main

import (
	"context"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"

	"weave.example/weave/cmd/weave/cli"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/wiring/keeper"
	"weave.example/weave/internal/node/wiring/rootless"
	"weave.example/weave/internal/platform/kubernetes"
	"weave.example/weave/internal/platform/podman"
	"weave.example/weave/internal/tool/lab"
	"weave.example/weave/internal/tool/migrate"
	"weave.example/weave/internal/tool/run"
	"weave.example/weave/internal/view/console"
	"weave.example/weave/runtime/shim"
)

func main() {
	os.Exit(mainWith(launch.Host{RunNode: migrate.RunNode, ResetNode: node.Reset}))
}

// init reserves the main thread for main. Only a lock taken during initialization does so: main may start on any thread. A goroutine that
// enters a namespace permanently relies on its thread ending with it, but Go never ends the main thread. /proc would then show the wrong
// namespaces and sockets, because it shows those of the main thread.
func init() { runtime.LockOSThread() }

// children are the main functions of the daemon's child processes, by verb.
var children = map[string]func() error{rootless.InsideVerb: rootless.Inside, keeper.Verb: keeper.Keep}

// innerVerbs are the internal commands that continue another command in new namespaces. They return the exit code of the user's program.
var innerVerbs = map[string]func(args []string) (int, error){lab.InitVerb: lab.Serve, lab.ExecVerb: lab.Joined, run.InitVerb: run.Serve}

// mainWith runs the program that the file name, the arguments and the environment select, and returns its exit code. host supplies the
// node, which tests replace.
func mainWith(host launch.Host) int {
	host.Streams = console.Streams{Stdout: os.Stdout, Stderr: os.Stderr}
	name, args, verb := filepath.Base(os.Args[0]), os.Args[1:], ""
	if len(args) > 0 {
		verb = args[0]
	}
	switch {
	case name == filepath.Base(config.ShimPath):
		return shim.Main(os.Args, os.Environ(), os.Stderr)
	case kubernetes.IsCNIPlugin(name):
		return kubernetes.RunCNIPlugin(context.Background(), name, os.Stdin, os.Stdout, podman.LabelsFromEvents)
	case len(args) == 1 && children[verb] != nil:
		return host.Finish(children[verb]())
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	switch {
	case innerVerbs[verb] != nil:
		return host.Finish(console.ExitWith(innerVerbs[verb](args[1:])))
	case verb == "launch" && launch.HasRole():
		host.Podman = &podman.Setup{Streams: host.Streams, Dirs: &host.Dirs}
		return host.Finish(host.RunRole())
	}
	return cli.Main(ctx, host, args)
}
