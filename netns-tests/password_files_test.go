package netnstests

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// outputHas waits until the presence of text in the output of a command equals want.
func outputHas(t *testing.T, h *lab.Host, command, text string, want bool) {
	t.Helper()
	eventually(t, soon, func() error {
		if r := h.Weave(strings.Fields(command)...); r.RC != 0 || strings.Contains(r.Stdout, text) != want {
			return fmt.Errorf("want %q: %v; on host%d: %v", text, want, h.Index, r)
		}
		return nil
	})
}

// crashDaemon kills a host's daemon and waits until the supervisor's next one is ready.
func crashDaemon(t *testing.T, h *lab.Host) {
	t.Helper()
	pid, err := h.DaemonPID()
	must(t, err, kill(pid))
	eventually(t, soon, func() error {
		if now, err := h.DaemonPID(); err != nil || now == pid || h.Weave("status").RC != 0 {
			return errors.New("no new daemon")
		}
		return nil
	})
}

// passwordFile writes a private file and returns its path.
func passwordFile(t *testing.T, h *lab.Host, name, text string) string {
	t.Helper()
	path := filepath.Join(h.StateDir, name)
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// A comment in a password file admits no host. A file with only comments is refused, but cuts off no host that has stored its password.
func TestCommentsInPasswordFiles(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 2}).Hosts
	const comment = "# office network"
	launch(t, h[0], "--password-file", passwordFile(t, h[0], "password", "\ufeff"+comment+"\r\ns3cret ; ours\r\n"))
	outputHas(t, h[0], "status", "comment", false)

	onlyComment := passwordFile(t, h[1], "password", comment+"\n")
	refused(t, h[1], 1, "only lines that begin with #", "launch", "--password-file", onlyComment)
	launch(t, h[1], "--password", comment)
	if r := h[1].Weave("connect", h[0].IP); !strings.Contains(r.Stderr, "does not accept this host's password") {
		t.Errorf("the comment admits a host: %v", r)
	}

	run(t, h[1], "stop")
	launch(t, h[1], "--config", passwordFile(t, h[1], "weave.conf", "password = s3cret ; ours\n"), h[0].IP)
	waitConnected(t, h[1], 1)
	want := run(t, h[0], "password", "list", "--json")
	run(t, h[1], "stop")
	refused(t, h[1], 1, "only lines that begin with #", "launch", "--password-file", onlyComment)
	if status := runAsService(t, h[1], "--password-file", onlyComment); !strings.Contains(status, "uses its stored passwords") {
		t.Errorf("status does not report the refused file:\n%s", status)
	}
	launch(t, h[1], "--resume")
	waitConnected(t, h[1], 1)
	if got := run(t, h[1], "password", "list", "--json"); got != want {
		t.Errorf("after a service with the refused file the passwords are %s, want %s", got, want)
	}
}

// Every verb refuses a file of the wrong kind, and the daemon runs on.
func TestFilesOfTheWrongKind(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	running := l.Hosts[0]
	stopped := l.Hosts[1]
	launch(t, running, "--password", "ours")
	for path, want := range map[string]string{l.Dir: l.Dir + " is a directory", "/dev/zero": "/dev/zero is a device"} {
		for _, verb := range []string{"restore", "policy set", "password add --file", "password rotate --file", "check --password-file"} {
			refused(t, running, 1, want, append(strings.Fields(verb), path)...)
		}
		for _, flag := range []string{"--password-file", "--config", "--resolv-conf"} {
			refused(t, stopped, 1, want, "launch", flag, path)
		}
	}
	run(t, running, "status")
}

// A restart looks at the proxy's TLS files before it stops the daemon.
func TestRestartChecksTLSFiles(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 1})
	h := l.Hosts[0]
	file := passwordFile(t, h, "weave.conf", "nickname = one\n")
	launch(t, h, "--config", file)
	was, err := h.DaemonPID()
	must(t, err)
	must(t, os.WriteFile(file, fmt.Appendf(nil, "H = tcp://127.0.0.1:12375\ntls = true\ntlscert = %s\ntlskey = %[1]s\n", l.Dir), 0o600))
	refused(t, h, 1, l.Dir+" is a directory", "restart")
	if now, err := h.DaemonPID(); err != nil || now != was {
		t.Errorf("the daemon is process %d (%v), was %d", now, err, was)
	}
}

// expel names the clients that the host added, with commands that remove them.
func TestExpelNamesClients(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := mesh(t, lab.Config{Hosts: 2}, "--password", "ours")
	h1 := l.Hosts[0]
	h2 := l.Hosts[1]
	good(t, h1.Weave("client", "add", "laptop"))
	for _, name := range []string{"phone", "tablet"} {
		good(t, h2.Weave("client", "add", name))
		outputHas(t, h1, "client list", name, true)
	}
	r := h1.Weave("expel", "host2")
	good(t, r)
	commands := regexp.MustCompile(`(?m)^  weave (.*)$`).FindAllStringSubmatch(r.Stderr, -1)
	if len(commands) != 2 {
		t.Fatalf("want two commands: %v", r)
	}
	for _, command := range commands {
		run(t, h1, strings.Fields(command[1])...)
	}
	if list := run(t, h1, "client", "list"); !strings.Contains(list, "laptop") || strings.Contains(list, "phone") || strings.Contains(list, "tablet") {
		t.Errorf("left: %s", list)
	}
}
