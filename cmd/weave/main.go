package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"

	"weave.example/weave/internal/node"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/rootless"
	"weave.example/weave/runtime/shim"
)

func main() {
	keepMainThread()
	if filepath.Base(os.Args[0]) == filepath.Base(config.ShimPath) {
		os.Exit(shim.Main(os.Args, os.Environ(), os.Stderr))
	}
	if name := filepath.Base(os.Args[0]); name == cniNet || name == cniIPAM {
		os.Exit(cniMain(context.Background(), name, os.Stdin, os.Stdout))
	}
	if len(os.Args) == 2 && children[os.Args[1]] != nil {
		os.Exit(child(children[os.Args[1]]))
	}
	os.Exit(mainWith(node.Run, node.Reset))
}

// keepMainThread reserves the main thread for main, which calls it before any other goroutine exists. A goroutine that enters a namespace
// permanently relies on its thread ending with it, but Go never ends the main thread. /proc would then show the wrong namespaces and
// sockets, because it shows those of the main thread.
func keepMainThread() { runtime.LockOSThread() }

// children are the main functions of the daemon's child processes, by verb.
var children = map[string]func() error{rootless.InsideVerb: rootless.Inside, names.KeepVerb: names.Keep}

// child runs one of them, and returns the exit code.
func child(run func() error) int {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return codeFailed
	}
	return 0
}

// mainWith runs the command line with the given node functions, which tests replace.
func mainWith(run runNode, reset resetNode) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	inv := invocation{stdout: os.Stdout, stderr: os.Stderr, runNode: run, resetNode: reset}
	return inv.run(ctx, os.Args[1:])
}
