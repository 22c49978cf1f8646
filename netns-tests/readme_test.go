package netnstests

import (
	"os"
	"path/filepath"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// The README's commands work.
func TestDockerReadme(t *testing.T) {
	area.In(t, area.Readme, area.Older)
	t.Parallel()
	followsOnTwoDockers(t, "../README.md#Two hosts with Docker", 5)
}

// The first commands of docs/docker-proxy.md work.
func TestDockerProxyPage(t *testing.T) {
	area.In(t, area.Readme, area.Further)
	t.Parallel()
	followsOnTwoDockers(t, "../docs/docker-proxy.md#Two hosts", 6)
}

// followsOnTwoDockers runs a page that must have at least count commands. The test image stands in for nginx and busybox.
func followsOnTwoDockers(t *testing.T, page string, count int) {
	t.Helper()
	needs(t, "dockerd", "docker", "busybox")
	hosts := machines(t, 2)
	for _, m := range hosts {
		byDefault(m.Host)
		must(t, m.StartDocker(), m.Import("docker", "nginx", `CMD ["sh","-c","echo hello >/index.html; exec httpd -f -h /"]`), m.Import("docker", "busybox"))
	}
	dir := t.TempDir()
	must(t, os.Symlink(weaveCommand(t, hosts[0])[0], filepath.Join(dir, "weave")))
	if n := followsWithDocker(t, page, dir, hosts); n < count {
		t.Errorf("%s shows only %d commands", page, n)
	}
}

// The commands in docs/services.md work: a policy matches an exported port's connections by the exposed host's name.
func TestServicesPage(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	if n := follows(t, "../docs/services.md", newLab(t, lab.Config{Hosts: 3}).Hosts); n < 12 {
		t.Errorf("the page shows only %d commands", n)
	}
}

// usersWeave installs weave where the machine's ordinary user can run it, and returns the directory.
func usersWeave(t *testing.T, m *lab.Machine) string {
	t.Helper()
	good(t, m.Run("install", "-D", weaveCommand(t, m)[0], "/run/bin/weave"))
	return "/run/bin"
}
