package netnstests

import (
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// One process answers Docker after a stop: the front if it runs, or else a stand-in. A launch ends the stand-in of an earlier release.
func TestDockerHasOneHelper(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	earlier := releaseBinary(t, "ab4b9350")
	m := dockers(t, 1)[0]
	stop := func() {
		t.Helper()
		good(t, m.Weave("stop"))
		prints(t, `^1\s*$`, m.Run, "pgrep", "-c", "^weave")
		bad(t, m.Docker("start", "db"), "weave does not run on this host")
	}
	good(t, m.Docker("run", "--name", "db", "--net", "weave", lab.ImageName, "true"))
	stop()
	good(t, m.Run(earlier, "launch"))
	stop()

	program, err := lab.Binary()
	must(t, err)
	_, err = m.Serve("front", program, "systemd", "docker")
	must(t, err)
	succeeds(t, m.Run, "test", "-S", "/run/docker/plugins/.weave/weavemesh.sock")
	good(t, m.Weave("launch"))
	good(t, m.Docker("run", "-d", "--name", "web", "--net", "weave", lab.ImageName))
	stop()
	good(t, m.Docker("rm", "-f", "web"))
	good(t, m.Weave("launch"))
	good(t, m.Docker("start", "db"))
}
