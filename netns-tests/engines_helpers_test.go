package netnstests

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// idles is the command of an image whose containers do nothing until they are killed.
const idles = `CMD ["sh","-c","while sleep 1000; do :; done"]`

// machines returns n hosts that can run container engines.
func machines(t *testing.T, n int) []*lab.Machine {
	t.Helper()
	enginePacer.admit(t)
	l := newLab(t, lab.Config{Hosts: n})
	var all []*lab.Machine
	for _, h := range l.Hosts {
		// Not on the lab's tmpfs: image layers would fill the memory.
		disk, err := os.MkdirTemp("/var/tmp", "weave-lab-")
		must(t, err)
		t.Cleanup(func() { _ = os.RemoveAll(disk) })
		m, err := h.NewMachine(disk)
		if errors.Is(err, lab.ErrNoEngines) {
			skip.Because(t, err)
		}
		must(t, err)
		t.Cleanup(func() {
			if t.Failed() {
				text := m.Log()
				t.Logf("end of host%d's log:\n%s", h.Index, text[max(0, len(text)-5000):])
			}
			must(t, m.Crash())
		})
		all = append(all, m)
	}
	return all
}

// needs skips the test if a program is missing. As root, make test installs them all.
func needs(t *testing.T, programs ...string) {
	t.Helper()
	for _, p := range programs {
		switch p {
		case "dockerd", "podman", "containerd":
			inArea(t, area.Readme, area.Docker, area.Podman, area.Engines, area.Older)
		case "etcd", "prometheus", "pytest-3", "redis-server", "tshark":
			inArea(t, area.Long)
		}
		if _, err := exec.LookPath(p); err != nil {
			skip.Because(t, p, "is missing: make test installs it when it is root")
		}
	}
}

// good returns the output of a command that must have succeeded.
func good(t *testing.T, r lab.Result) string {
	t.Helper()
	if r.RC != 0 || r.Err != nil {
		t.Fatal(r)
	}
	return strings.TrimSpace(r.Stdout)
}

// bad checks that a command failed with why in its standard error.
func bad(t *testing.T, r lab.Result, why string) {
	t.Helper()
	if r.RC == 0 || r.Err != nil || !strings.Contains(r.Stderr, why) {
		t.Errorf("wanted a failure that says %q: %v", why, r)
	}
}

// dockers returns n machines that run Docker and weave, in one network.
func dockers(t *testing.T, n int, flags ...string) []*lab.Machine {
	t.Helper()
	needs(t, "dockerd", "docker", "busybox")
	all := machines(t, n)
	for i, m := range all {
		must(t, m.StartDocker(flags...), m.Import("docker", lab.ImageName, idles))
		var to []string
		if i > 0 {
			to = []string{all[0].Host.IP}
		}
		good(t, m.Weave(append([]string{"launch"}, to...)...))
	}
	return all
}

// shown waits until weave ps shows a container, and returns its line without the name.
func shown(t *testing.T, m *lab.Machine, name string) string {
	t.Helper()
	var line string
	eventually(t, settle, func() error {
		line = strings.TrimSpace(m.Weave("ps", name).Stdout)
		if strings.Count(line, " ") < 2 {
			return fmt.Errorf("weave ps %s shows %q", name, line)
		}
		return nil
	})
	return strings.TrimPrefix(line, name+" ")
}

// address returns a container's first address.
func address(t *testing.T, m *lab.Machine, name string) string {
	t.Helper()
	f := strings.Fields(shown(t, m, name))
	addr, _, _ := strings.Cut(f[1], "/")
	return addr
}

// names waits until name resolves to addr on a machine.
func names(t *testing.T, m *lab.Machine, name, addr string) {
	t.Helper()
	eventually(t, settle, func() error {
		r := m.Weave("dns-lookup", name)
		if strings.TrimSpace(r.Stdout) != addr {
			return fmt.Errorf("%s is %q, not %q", name, strings.TrimSpace(r.Stdout), addr)
		}
		return nil
	})
}

// succeeds waits until a command succeeds, and returns what it printed.
func succeeds(t *testing.T, command func(...string) lab.Result, args ...string) string {
	t.Helper()
	return prints(t, "", command, args...)
}

// prints waits until a command succeeds with output that matches a regular expression, and returns the output.
func prints(t *testing.T, want string, command func(...string) lab.Result, args ...string) (out string) {
	t.Helper()
	eventually(t, settle, func() error {
		r := command(args...)
		if out = strings.TrimSpace(r.Stdout); r.RC != 0 || !regexp.MustCompile(want).MatchString(out) {
			return fmt.Errorf("want %q: %v", want, r)
		}
		return nil
	})
	return out
}

// post sends JSON to a machine's daemon, as plugins do.
func post(t *testing.T, m *lab.Machine, path, body string) {
	t.Helper()
	good(t, posted(m, path, body))
}

func posted(m *lab.Machine, path, body string) lab.Result {
	return m.Run("curl", "-sS", "--fail-with-body", "--unix-socket", "/run/weave/weave-api.sock", "-H", "Content-Type: application/json", "-d", body, "http://weave"+path)
}

// writeOn writes a file on a machine.
func writeOn(t *testing.T, m *lab.Machine, path, text string) {
	t.Helper()
	good(t, m.RunEnv(nil, text, "sh", "-c", `mkdir -p "${1%/*}" && cat >"$1"`, "sh", path))
}

// words splits a formatted command line at its spaces.
func words(format string, args ...any) []string { return strings.Fields(fmt.Sprintf(format, args...)) }
