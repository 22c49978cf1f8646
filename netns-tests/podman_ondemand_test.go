package netnstests

import (
	"testing"

	"weave.example/weave/internal/testing/area"
)

// activator stands in for podman.socket: it listens, and starts Podman's service whenever a client waits. It logs each start and exit.
const activator = `
import os, select, socket, sys
os.makedirs(os.path.dirname(sys.argv[1]), exist_ok=True)
listener = socket.socket(socket.AF_UNIX)
listener.bind(sys.argv[1])
listener.listen(128)
print("listens", flush=True)
while select.select([listener], [], []):
    print("started", flush=True)
    if os.fork() == 0:
        os.dup2(listener.fileno(), 3)
        os.set_inheritable(3, True)
        os.execvpe("podman", ["podman", "system", "service", "--time=1"], dict(os.environ, LISTEN_FDS="1", LISTEN_PID=str(os.getpid())))
    os.wait()
    print("exited", flush=True)
`

// A service that is started on demand exits when it is idle, and so takes part in `podman system migrate`. weave follows its containers
// all the same.
func TestPodmanServiceOnDemand(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needs(t, "python3")
	s := podmanShells(t, 1, true)[0]
	sh := func(line string) string {
		t.Helper()
		return good(t, s.sh(line))
	}
	shows := func(line, want string) {
		t.Helper()
		prints(t, want, s.line, line)
	}
	writeOn(t, s.Machine, "/run/activator.py", activator)
	sh("python3 /run/activator.py $XDG_RUNTIME_DIR/podman/podman.sock >activator.log 2>service.log & echo $! >activator.pid")
	shows("cat activator.log", "listens")
	sh("weave launch --runtime=podman")
	idle := func() {
		t.Helper()
		shows("tail -1 activator.log", "^exited$")
	}
	idle()

	sh("podman run -d --name old --stop-timeout 0 --network none --health-cmd 'test ! -e /ill' --health-interval disable --health-retries 1 nginx")
	sh("podman run -d --name other --stop-timeout 0 --network none nginx && weave attach other")
	sh("podman healthcheck run old")
	addr := sh("weave attach old")
	idle()
	sh("podman rename old web")
	shows("weave dns-lookup web", "^"+addr+"$")
	for _, c := range []struct{ line, health string }{
		{"podman exec web touch /ill; ! podman healthcheck run web", "1"},
		{"podman exec web rm /ill; podman healthcheck run web", "0"},
	} {
		sh(c.line)
		shows("weave ps --json | grep -c unhealthy; true", "^"+c.health+"$")
	}
	idle()
	sh("podman restart web")
	shows("podman exec other timeout 2 wget -qO- "+addr, "^hello$")

	// A service that started during the migration would be in the old user namespace.
	idle()
	before := sh("cat activator.log")
	sh("podman system migrate")
	shows("weave ps | grep -c "+addr+"/; true", "^0$")
	if after := sh("cat activator.log"); after != before {
		t.Errorf("the migration has started the service:\n%s", after)
	}
	sh("podman start other && podman --remote start web && podman exec web true && podman --remote exec other true && podman --remote restart web")
	shows("podman exec other timeout 2 wget -qO- "+addr, "^hello$")
	idle()

	sh("kill $(cat activator.pid); podman restart web")
	shows("weave status", "its service is not started")
	shows("pgrep -c -f '[-]-remote=false events'; true", "^0$")
}
