package netnstests

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/netns-tests/lab"
)

// The README's Docker commands work. The test image stands in for nginx and busybox.
func TestDockerReadme(t *testing.T) {
	needs(t, "dockerd", "docker", "busybox")
	hosts := machines(t, 2)
	for _, m := range hosts {
		must(t, m.StartDocker(), m.Import("docker", "nginx", `CMD ["sh","-c","echo hello >/index.html; exec httpd -f -h /"]`), m.Import("docker", "busybox"))
	}
	dir := t.TempDir()
	must(t, os.Symlink(weaveCommand(t, hosts[0])[0], filepath.Join(dir, "weave")))
	if n := followsWithDocker(t, "../README.md#Two hosts with Docker", dir, hosts); n < 6 {
		t.Errorf("README.md shows only %d commands", n)
	}
}

// The commands in docs/get-started.md work: attaching, published ports and a policy on three hosts.
func TestGetStartedPage(t *testing.T) {
	if n := follows(t, "../docs/get-started.md", newLab(t, lab.Config{Hosts: 3}).Hosts); n < 40 {
		t.Errorf("the page shows only %d commands", n)
	}
}

// The commands in docs/testing.md work for an ordinary user. They run as one script, without retries, as a reader's test would run them.
func TestDistributedTestingPage(t *testing.T) {
	needs(t, "unshare", "nsenter", "python3", "curl", "tc", "pkill")
	const page = "../docs/testing.md"
	m := machines(t, 1)[0]
	good(t, m.RunEnv(nil, "nameserver 127.0.0.53\n", "tee", "/etc/resolv.conf")) // as with systemd-resolved, which a node cannot reach
	commands := commandsOf(t, page)
	if len(commands) < 15 {
		t.Errorf("the page shows only %d commands", len(commands))
	}
	var script strings.Builder
	fmt.Fprintf(&script, "PATH=%s:$PATH\n%s", usersWeave(t, m), codeBlock(t, page, "sh"))
	for _, c := range commands {
		fmt.Fprintf(&script, "{ %s\n} >line%d\n", c.command, c.line)
	}
	good(t, m.AsUser("sh", "-exc", script.String()))
	for _, c := range commands {
		if got := m.AsUser("cat", fmt.Sprintf("line%d", c.line)).Stdout; c.prints != "" && got != c.prints {
			t.Errorf("%s:%d: %s printed %q, want %q", page, c.line, c.command, got, c.prints)
		}
	}
	eventually(t, soon, func() error {
		if left := m.Run("pgrep", "-a", "-r", "D,R,S", "-u", lab.MachineUser).Stdout; left != "" {
			return fmt.Errorf("processes remain after the cleanup:\n%s", left)
		}
		return nil
	})
}

// usersWeave installs weave where the machine's ordinary user can run it, and returns the directory.
func usersWeave(t *testing.T, m *lab.Machine) string {
	t.Helper()
	good(t, m.Run("install", "-D", weaveCommand(t, m)[0], "/run/bin/weave"))
	return "/run/bin"
}
