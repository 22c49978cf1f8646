package netnstests

import (
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
)

// A user's launch finds rootless Docker by its usual socket, and by the context that the docker command uses.
func TestRootlessDockerIsFound(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "docker", "dockerd", "rootlesskit", "slirp4netns", "newuidmap")
	s := newPodmanShell(t, machines(t, 1)[0], true)
	good(t, s.sh("cd $XDG_RUNTIME_DIR && touch podman.sock && ln -s podman.sock docker.sock"))
	if help := good(t, s.sh("weave help launch && rm $XDG_RUNTIME_DIR/docker.sock")); strings.Contains(help, userDocker) {
		t.Errorf("a link to Podman's socket counts as Docker:\n%s", help)
	}
	must(t, s.StartUserEngine("docker"))
	for _, before := range []string{
		"true",
		"weave reset && mv $XDG_RUNTIME_DIR/docker.sock $XDG_RUNTIME_DIR/moved.sock && " +
			"docker context create rootless --docker host=unix://$XDG_RUNTIME_DIR/moved.sock && docker context use rootless",
	} {
		good(t, s.sh(before))
		s.launches(t, "weave launch", "Containers join with: eval $(weave env)")
		if got := good(t, s.sh("eval $(weave env) && echo $DOCKER_HOST && docker info -f '{{.SecurityOptions}}'")); !strings.Contains(got, "weave.sock") ||
			!strings.Contains(got, "rootless") {
			t.Errorf("after %s, docker reaches\n%s", before, got)
		}
	}
}
