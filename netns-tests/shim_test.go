package netnstests

import (
	"fmt"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// runsProgram waits until a container's first process is its own program, no longer the shim.
func runsProgram(t *testing.T, m *lab.Machine, name string) {
	t.Helper()
	eventually(t, settle, func() error {
		if line := firstProcess(m, name); line == "" || strings.HasPrefix(line, "/w/w") {
			return fmt.Errorf("%s runs %q", name, line)
		}
		return nil
	})
}

// firstProcess returns the command line of a container's first process, or "" if the container is not running.
func firstProcess(m *lab.Machine, name string) string {
	return m.Run("sh", "-c", `cat "/proc/$(docker inspect -f '{{.State.Pid}}' `+name+`)/cmdline"`).Stdout
}

// Containers created through the proxy start in any state of weave. They start at once if they will not be attached, and wait if weave may
// come back.
func TestProxiedWithoutWeave(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1)[0]
	// With no timeout, a container that wrongly waits for weave never runs its program.
	const patient = "WEAVE_WAIT=0"
	good(t, m.Proxied("run", "-d", "--name", "web", "-e", patient, lab.ImageName))
	good(t, m.Proxied("create", "--name", "once", "-e", patient, lab.ImageName, "echo", "done"))
	good(t, m.Weave("stop"))
	good(t, m.Docker("restart", "-t", "0", "web"))
	if line := firstProcess(m, "web"); !strings.HasPrefix(line, "/w/w") {
		t.Errorf("while weave is stopped the container runs %q", line)
	}
	good(t, m.Weave("launch"))
	runsProgram(t, m, "web")
	good(t, m.Weave("stop"))
	good(t, m.Docker("restart", "-t", "0", "web"))
	good(t, m.Weave("reset", "--force")) // while the container waits
	runsProgram(t, m, "web")
	if got := good(t, m.Docker("start", "-a", "once")); got != "done" {
		t.Errorf("after a reset a container printed %q", got)
	}
	good(t, m.Weave("launch"))
	shown(t, m, "web")
	good(t, m.Docker("restart", "-t", "0", "web"))
	shown(t, m, "web")
	good(t, m.Weave("reset")) // with a running daemon
	good(t, m.Docker("restart", "-t", "0", "web"))
	runsProgram(t, m, "web")
	good(t, m.Weave("launch", "--runtime=none"))
	good(t, m.Docker("restart", "-t", "0", "web"))
	runsProgram(t, m, "web")
}

// Creating a container while no address is free prints a warning. The container is attached once an address is free, even if the client has
// stopped waiting.
func TestProxiedWithoutAddress(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1)[0]
	good(t, m.Weave("reset"))
	good(t, m.Weave("launch", "--ipalloc-range", "10.32.0.0/30"))
	for _, name := range []string{"first", "second"} {
		good(t, m.Proxied("run", "-d", "--name", name, lab.ImageName))
	}
	r := m.Proxied("create", "--name", "late", lab.ImageName)
	if r.RC != 0 || !strings.Contains(r.Stderr, "all addresses of 10.32.0.0/30 are in use") {
		t.Error(r)
	}
	pid := good(t, m.Run("sh", "-c", "docker -H unix://"+proxySocket+" start late >/dev/null 2>&1 & echo $!"))
	waits := func() error {
		if line := firstProcess(m, "late"); !strings.HasPrefix(line, "/w/w") {
			return fmt.Errorf("without an address the container runs %q", line)
		}
		return nil
	}
	eventually(t, settle, waits)
	m.Run("kill", "-KILL", pid) // on a slow machine the proxy has already let the client go
	must(t, waits())
	good(t, m.Docker("rm", "-f", "second"))
	runsProgram(t, m, "late")
	if got := address(t, m, "late"); got != "10.32.0.2" && got != "10.32.0.1" {
		t.Errorf("it has %s", got)
	}
}
