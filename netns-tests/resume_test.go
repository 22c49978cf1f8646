package netnstests

import (
	"net"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A restore and --resume keep the options of the launch, and with them the host's addresses. A plain launch has the defaults.
func TestResumeKeepsOptions(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 1})
	h := l.Hosts[0]
	launch(t, h, "--host", h.IP, "--ipalloc-range", "10.50.0.0/16", "--nickname", "first", "--password", "s3cret-word")
	c, address := attached(t, h)
	has := func(want string) {
		t.Helper()
		if got := run(t, h, "report", "-f", "{{.Router.NickName}} {{.IPAM.Range}} {{.Router.Encryption}}"); strings.TrimSpace(got) != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	backup := filepath.Join(l.Dir, "backup")
	run(t, h, "backup", backup)
	restores(t, h, backup, "Restored the key of")
	has("first 10.50.0.0/16 true")
	if log := run(t, h, "log"); strings.Contains(log, "level=ERROR") {
		t.Errorf("a restore logs errors:\n%s", log)
	}

	run(t, h, "stop")
	launch(t, h, "--resume", "--nickname", "second")
	has("second 10.50.0.0/16 true")
	if got := run(t, h, "ps", c.Name); !strings.Contains(got, address+"/16") {
		t.Errorf("the container had %s, and has %q", address, got)
	}
	if h.Do(func() error {
		conn, err := net.Dial("tcp", "127.0.0.1:6783")
		if err == nil {
			conn.Close()
		}
		return err
	}) == nil {
		t.Error("the daemon listens beyond --host")
	}

	run(t, h, "stop")
	r := h.Weave("launch", "--nickname", "third", "--password", "s3cret-word")
	if good(t, r); !strings.Contains(r.Stderr, "--ipalloc-range has changed from 10.50.0.0/16 to 10.32.0.0/12") {
		t.Errorf("launch does not say that it drops the addresses: %s", r.Stderr)
	}
	has("third 10.32.0.0/12 true")

	run(t, h, "stop")
	good(t, h.Weave("launch", "--resume", "--ipalloc-range", "10.50.0.0/16")) // as the warning advises
	if _, next := attached(t, h); next == address {
		t.Errorf("%s is given out twice", address)
	}
}
