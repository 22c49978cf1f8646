package netnstests

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"

	"golang.org/x/sys/unix"
)

// hostsFile mounts a file over /etc/hosts and returns a function that writes it. Only processes in the lab's mount namespace see it.
func hostsFile(t *testing.T, l *lab.Lab) (write func(text string)) {
	t.Helper()
	path := filepath.Join(l.Dir, "hosts")
	must(t, os.WriteFile(path, nil, 0o644))
	must(t, unix.Mount(path, "/etc/hosts", "", unix.MS_BIND, ""))
	t.Cleanup(func() { must(t, unix.Unmount("/etc/hosts", unix.MNT_DETACH)) })
	return func(text string) { must(t, os.WriteFile(path, []byte(text), 0o644)) }
}

// A target name that does not resolve yet, as at boot, does not prevent launch. It is dialled once it resolves, and again when its address
// changes.
//
//	host1 ──► seed.example: no address, then host2, then host3
func TestNameThatGetsAnAddressLater(t *testing.T) { // serial: it mounts over /etc/hosts
	area.In(t, area.Long)
	l := newLab(t, lab.Config{Hosts: 3})
	h, write := l.Hosts, hostsFile(t, l)
	launch(t, h[1], "--no-discovery")
	launch(t, h[2], "--no-discovery")
	r := h[0].Weave("launch", "--no-discovery", "seed.example")
	if r.RC != 0 || !instanceID.MatchString(r.Stdout) || !strings.Contains(r.Stderr, `WARNING: cannot resolve peer "seed.example"`) {
		t.Fatal(r)
	}
	write(h[1].IP + " seed.example\n")
	waitConnected(t, h[1], 1)
	write(h[2].IP + " seed.example\n")
	waitConnected(t, h[2], 1)
}

// A forgotten host is not dialled again after it restarts, until it is added as a target.
//
//	host1 ──► host2
func TestForgottenHostStaysAway(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 2}).Hosts
	launch(t, h[1])
	launch(t, h[0], h[1].IP)
	waitMesh(t, h...)
	run(t, h[0], "forget", h[1].IP)
	run(t, h[1], "stop")
	launch(t, h[1])
	if err := lab.Steadily(5*time.Second, func() error {
		if r := h[0].Weave("status", "connections"); strings.Contains(r.Stdout, h[1].IP) {
			return fmt.Errorf("%v", r)
		}
		return nil
	}); err != nil {
		t.Error(err)
	}
	run(t, h[0], "connect", h[1].IP)
	waitMesh(t, h...)
}

// A target without a port is tried at this host's own non-default port and at the default port.
//
//	host1:7783 ──► host2:7783      host1:7783 ──► host3:6783
func TestTargetsWithoutPort(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 3}).Hosts
	launch(t, h[1], "--port", "7783", "--no-discovery")
	launch(t, h[2], "--no-discovery")
	launch(t, h[0], "--port", "7783", "--no-discovery", h[1].IP, h[2].IP)
	waitConnected(t, h[0], 2)
	matches(t, h[0], []string{"connections"}, `(?m)\A-> 10\.99\.0\.2:7783 +established .*\n-> 10\.99\.0\.3:6783 +established .*\n\z`)
}

// A second user's weave picks another port automatically, and still joins the network with the same command.
//
//	host1: two users ──► host2
func TestSecondUserJoinsTheSameNetwork(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	if lab.Ordinary() {
		skip.Because(t, "it takes root to be two users")
	}
	h := newLab(t, lab.Config{Hosts: 2}).Hosts
	launch(t, h[1])
	for n := range 2 {
		u, err := h[0].NewUser()
		must(t, err)
		userRun(t, u.Weave("launch", h[1].IP))
		waitConnected(t, h[1], n+1)
	}
}
