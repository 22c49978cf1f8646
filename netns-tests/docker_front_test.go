package netnstests

import (
	"io"
	"net"
	"net/http"
	"os"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// One process answers Docker after a stop: the front if it runs, or else a stand-in. A launch ends the stand-in of the previous release.
func TestDockerHasOneHelper(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	earlier := releaseBinary(t, previousRelease)
	needs(t, "dockerd", "docker", "busybox")
	m := machines(t, 1)[0]
	must(t, m.StartDocker(), m.Import("docker", lab.ImageName, idles))
	stop := func() {
		t.Helper()
		good(t, m.Weave("stop"))
		prints(t, `^1\s*$`, m.Run, "sh", "-c", "pgrep -l ^weave | grep -vc weave-keeper")
		bad(t, m.Docker("start", "db"), "weave does not run on this host")
	}
	good(t, m.Run(earlier, "launch"))
	good(t, m.Docker("run", "--name", "db", "--net", "weave", lab.ImageName, "true"))
	stop()

	program, err := lab.Binary()
	must(t, err)
	front, err := m.Serve("front", program, "systemd", "docker")
	must(t, err)
	succeeds(t, m.Run, "test", "-S", "/run/docker/plugins/.weave/weavemesh.sock")
	good(t, m.Weave("launch"))
	good(t, m.Docker("run", "-d", "--name", "web", "--net", "weave", lab.ImageName))
	stop()
	good(t, m.Docker("rm", "-f", "web"))

	front.Stop()
	good(t, m.Weave("launch"))
	stop() // this release's stand-in answers
	good(t, m.Weave("launch"))
	good(t, m.Docker("start", "db"))
}

// A container that leaves a network while the daemon starts can return, although the helper has answered Docker's last calls for it.
func TestDockerStopsDuringLaunch(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1)[0]
	good(t, m.Docker("network", "create", "--driver", "weavemesh", "shop"))
	for _, name := range []string{"db", "web"} {
		good(t, m.Docker("run", "-d", "--name", name, "--stop-timeout", "0", "--net", "shop", lab.ImageName))
	}
	good(t, m.Weave("stop"))
	// The daemon takes over the containers, and then waits for Docker.
	userRun(t, m.Weave("launch", "--docker-api", "unix:///run/late.sock"))
	asHelper(t, m.Path("/run/docker/plugins/weavemesh.sock"), func() {
		good(t, m.Docker("stop", "db"))
		good(t, m.Docker("network", "disconnect", "shop", "web"))
	})
	must(t, os.Symlink("docker.sock", m.Path("/run/late.sock")))
	succeeds(t, m.Docker, "start", "db")
	succeeds(t, m.Docker, "network", "connect", "shop", "web")
	good(t, m.Docker("exec", "web", "ping", "-c1", "-W5", "db"))
}

// A daemon that starts may repair an interface that Docker has just taken out of its container. It must remove that again.
func TestDockerDisconnectsDuringRepair(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1)[0]
	good(t, m.Docker("network", "create", "--driver", "weavemesh", "shop"))
	for _, name := range []string{"db", "web"} {
		good(t, m.Docker("run", "-d", "--name", name, "--net", "shop", lab.ImageName))
	}
	good(t, m.Weave("stop"))
	good(t, m.Docker("network", "disconnect", "shop", "web"))
	returned := good(t, m.Run("sh", "-c", returnedInterfaces))
	pid := good(t, m.Docker("inspect", "-f", "{{.State.Pid}}", "web"))
	good(t, m.Run("ip", "link", "set", returned, "netns", pid, "name", "ethwe0")) // as the repair does
	good(t, m.Weave("launch"))
	prints(t, `^$`, m.Docker, "exec", "web", "sh", "-c", "grep ethwe /proc/net/dev || true")
	succeeds(t, m.Docker, "network", "connect", "shop", "web")
	good(t, m.Docker("exec", "web", "ping", "-c1", "-W5", "db"))
}

// The same holds if the previous daemon has stopped before Docker revealed the interface's container.
func TestDockerDisconnectsUnknownContainer(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1)[0]
	good(t, m.Weave("stop"))
	gate := newJoinGate(t, m)
	good(t, m.Weave("launch", "--plugin-mesh-socket", gatedSocket))
	good(t, m.Docker("network", "create", "--driver", "weavemesh", "shop"))
	good(t, m.Docker("run", "-d", "--stop-signal", "KILL", "--name", "web", "--net", "shop", lab.ImageName))
	gate.restart(t, "web", func() { good(t, m.Weave("stop")) })
	good(t, m.Docker("network", "disconnect", "shop", "web"))
	returned := good(t, m.Run("sh", "-c", returnedInterfaces))
	pid := good(t, m.Docker("inspect", "-f", "{{.State.Pid}}", "web"))
	good(t, m.Run("ip", "link", "set", returned, "netns", pid, "name", "ethwe0"))
	good(t, m.Weave("launch", "--plugin-mesh-socket", gatedSocket))
	prints(t, `^$`, m.Docker, "exec", "web", "sh", "-c", "grep ethwe /proc/net/dev || true")
}

// returnedInterfaces is a command that lists the containers' interfaces that are in the host's namespace.
const returnedInterfaces = "ip -o link show type veth | grep -v ' master ' | grep -o 'vethwe[^:@]*' || true"

// asHelper answers Docker's calls at a driver's socket in the daemon's place while f runs.
func asHelper(t *testing.T, socket string, f func()) {
	t.Helper()
	helper, err := net.Listen("unix", socket+".helper")
	must(t, err)
	defer helper.Close()
	go func() {
		_ = http.Serve(helper, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Connection", "close")
			_, _ = io.WriteString(w, "{}")
		}))
	}()
	must(t, os.Link(socket, socket+".daemon"), os.Rename(socket+".helper", socket))
	f()
	must(t, os.Rename(socket+".daemon", socket))
}
