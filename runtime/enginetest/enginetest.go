package enginetest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"weave.example/weave/runtime"
)

// timeout is how long to wait for an event, a state or a service on a busy machine.
const timeout = time.Minute

// Rig is an engine under test. It needs a host of its own, because the tests list all containers and stop the service.
type Rig struct {
	Command string                               // docker or podman
	Image   string                               // an image on the host with sh, sleep, cat and readlink
	Open    func() (runtime.Engine, error)       // returns a new client of the service
	Host    func(argv ...string) (string, error) // runs a command on the service's host and returns its trimmed output
	Start   func() error                         // starts the service and waits until it answers
	Stop    func() error                         // stops the service cleanly and waits for its exit
	Crash   func() error                         // kills the service and waits for its exit
	Pause   func(bool) error                     // freezes or resumes the service
	Crowd   int                                  // how many containers are started at once
	Close   func(runtime.Engine)                 // closes idle connections
	Pods    bool                                 // the engine supports pods
	Domain  bool                                 // the command takes --domainname
	Network func(name string) ([]string, error)  // creates a network and returns run options that join it with the alias al
}

// Run tests an engine against the contract of runtime.Engine.
func Run(t *testing.T, rig Rig) {
	for _, behaviour := range behaviours {
		if behaviour.pods && !rig.Pods {
			continue
		}
		t.Run(behaviour.name, func(t *testing.T) {
			leaks := goleak.IgnoreCurrent()
			e, err := rig.Open()
			if err != nil {
				t.Fatal(err)
			}
			b := &bench{T: t, Rig: rig, Engine: e}
			t.Cleanup(func() {
				b.sweep()
				rig.Close(e)
				goleak.VerifyNone(t, leaks)
			})
			behaviour.test(b)
		})
	}
}

var behaviours = []struct {
	name string
	test func(*bench)
	pods bool // only for engines that have them
}{
	{name: "inspect by name, id and short id", test: inspectByAnyName},
	{name: "environment, labels, hostname", test: settings},
	{name: "entrypoint and command", test: entrypoints},
	{name: "first process and files", test: process},
	{name: "unknown and ambiguous", test: unknown},
	{name: "networks", test: networks},
	{name: "aliases", test: aliases},
	{name: "pods", test: pods, pods: true},
	{name: "list the running ones", test: list},
	{name: "kill", test: kill},
	{name: "events in order", test: eventsInOrder},
	{name: "events of a restart by policy", test: eventsOfPolicy},
	{name: "many at once", test: manyAtOnce},
	{name: "slow receiver", test: slowReceiver},
	{name: "nothing between watching and list", test: nothingMissed},
	{name: "cancelled contexts", test: cancelled},
	{name: "hung", test: hung},
	{name: "stopped and started", test: func(b *bench) { comesBack(b, b.Stop) }},
	{name: "killed and started", test: func(b *bench) { comesBack(b, b.Crash) }},
	{name: "opened while absent", test: absent},
}

// bench is the fixture of one behaviour. Its methods fail the test on errors.
type bench struct {
	*testing.T
	Rig
	runtime.Engine
}

// run runs the engine's command and returns its output.
func (b *bench) run(argv ...string) string {
	b.Helper()
	out, err := b.Host(append([]string{b.Command}, argv...)...)
	if err != nil {
		b.Fatalf("%s %s: %v: %s", b.Command, strings.Join(argv, " "), err, out)
	}
	return out
}

// sleeper starts an idle container that stops at once, and returns its ID.
func (b *bench) sleeper(name string, options ...string) string {
	b.Helper()
	return lastLine(b.run(b.sleeperArgs("run", "-d", name, options...)...))
}

// created is like sleeper but does not start the container.
func (b *bench) created(name string, options ...string) string {
	b.Helper()
	return lastLine(b.run(b.sleeperArgs("create", "-t", name, options...)...))
}

func (b *bench) sleeperArgs(verb, flag, name string, options ...string) []string {
	argv := append([]string{verb, flag, "--stop-signal", "KILL", "--name", name}, options...)
	if own := strings.Join(options, " "); !strings.Contains(own, "--net") && !strings.Contains(own, "--pod") {
		argv = append(argv, "--net", "none")
	}
	return append(argv, b.Image, "sleep", "1000")
}

// lastLine strips the warnings that precede an ID.
func lastLine(out string) string { return out[strings.LastIndexByte(out, '\n')+1:] }

// inspect inspects a container that must exist.
func (b *bench) inspect(ref string) runtime.Container {
	b.Helper()
	c, err := b.Inspect(b.context(), ref)
	if err != nil {
		b.Fatal(err)
	}
	return c
}

func (b *bench) context() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	b.Cleanup(cancel)
	return ctx
}

// sweep removes all containers and pods. The engine may refuse to remove a container before one that shares its network.
func (b *bench) sweep() {
	if b.Pods {
		_, _ = b.Host(b.Command, "pod", "rm", "-af", "-t", "0")
	}
	script := fmt.Sprintf(`rest() { ids=$(%[1]s ps -aq) && [ -z "$ids" ]; }
		for i in 1 2 3; do rest && exit 0; out=$(%[1]s rm -f $ids 2>&1); done; rest || { echo "$out"; exit 1; }`, b.Command)
	if out, err := b.Host("sh", "-c", script); err != nil {
		b.Errorf("remove all containers: %v: %s", err, out)
	}
}

// until waits for a condition.
func (b *bench) until(what string, holds func() bool) {
	b.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.After(timeout); ; {
		if holds() {
			return
		}
		select {
		case <-tick.C:
		case <-deadline:
			b.Fatalf("not within %v: %s", timeout, what)
		}
	}
}
