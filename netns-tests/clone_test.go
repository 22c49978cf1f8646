package netnstests

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// cloneState copies a host's state file to another host, as cloning its disk would.
func cloneState(t *testing.T, from, to *lab.Host) {
	t.Helper()
	state, err := os.ReadFile(filepath.Join(from.StateDir, "weave.db"))
	must(t, err)
	must(t, os.WriteFile(filepath.Join(to.StateDir, "weave.db"), state, 0o600))
}

// isClone waits until the clone's status warns that it is a clone. The warning must name both hosts and the remedy.
func isClone(t *testing.T, clone, original *lab.Host) {
	t.Helper()
	want := regexp.MustCompile(fmt.Sprintf(`(?m)^ +Warning: host%d \(%s\) is a clone of host%d \(%s\) .*'weave stop' and 'weave reset --force'`,
		clone.Index, regexp.QuoteMeta(clone.IP), original.Index, regexp.QuoteMeta(original.IP)))
	eventually(t, soon, func() error {
		if r := clone.Weave("status"); !want.MatchString(r.Stdout) {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
}

// A host with a copy of another's state does not disturb the network, and reports that it is a clone. After a reset it joins normally.
//
//	c1 ── host1 ═══ host2 ── c2        host3: a clone of host1
func TestClonedHostKeepsOut(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 3})
	h := l.Hosts
	launch(t, h[1])
	launch(t, h[0], h[1].IP)
	waitMesh(t, h[:2]...)
	run(t, h[0], "prime")
	cloneState(t, h[0], h[2]) // before attaching: in the lab, both hosts would see the same containers
	c1, ip1 := attached(t, h[0])
	c2, _ := attached(t, h[1])
	pings(t, c2, ip1, soon)
	for _, x := range h[:2] { // wait out the switch to the kernel path, which is tested elsewhere
		eventually(t, settle, func() error {
			if r := x.Weave("status", "connections"); !strings.Contains(r.Stdout, " fastdp ") {
				return fmt.Errorf("%v", r)
			}
			return nil
		})
	}

	var lost []string
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-stop:
				return
			default:
			}
			if _, err := c2.Ping(ip1, 56, time.Second); err != nil {
				lost = append(lost, time.Now().Format(time.StampMilli)+" "+err.Error())
			}
		}
	}()
	if r := h[2].Weave("launch", h[1].IP, h[0].IP); r.RC != 0 { // it may already warn that it is a clone
		t.Fatal(r)
	}
	isClone(t, h[2], h[0])
	c3, err := h[2].NewContainer()
	must(t, err)
	refused(t, h[2], 1, "is a clone of host1", "attach", c3.Name)
	must(t, lab.Steadily(3*time.Second, func() error {
		if n, text := established(h[1]); n != 1 {
			return fmt.Errorf("host2 has %d connections: %s", n, text)
		}
		return nil
	}))
	close(stop)
	<-done
	if len(lost) > 1 { // one ping may be lost soon after a switch to the kernel path, regardless of host3
		t.Errorf("packets were lost: %q", lost)
	}

	run(t, h[2], "stop") // after a restart it knows at once
	if r := h[2].Weave("launch", h[1].IP); r.RC != 0 || !strings.Contains(r.Stderr, "is a clone of host1") {
		t.Errorf("launch does not say that it starts a clone: %v", r)
	}
	before := run(t, h[1], "status", "ipam")
	run(t, h[2], "stop")
	run(t, h[2], "reset", "--force")
	if after := run(t, h[1], "status", "ipam"); after != before {
		t.Errorf("host1 lost addresses:\n%s\nbefore:\n%s", after, before)
	}
	launch(t, h[2], h[1].IP)
	waitMesh(t, h...)
	if _, ip := attached(t, h[2]); ip == ip1 {
		t.Errorf("%s was given out twice", ip)
	}
	pings(t, c1, strings.TrimSpace(run(t, h[1], "attach", c2.Name)), soon)
}

// A host is not taken for a clone if its state is rolled back, or if it returns with another address.
//
//	host1 ═══ host2
func TestRestoredHostIsNoClone(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 3})
	h := l.Hosts
	launch(t, h[1])
	launch(t, h[0], h[1].IP)
	waitMesh(t, h[:2]...)
	_, ip := attached(t, h[0])
	cloneState(t, h[0], h[2]) // the snapshot
	must(t, h[0].KillAll())
	cloneState(t, h[2], h[0])
	launch(t, h[0], h[1].IP)
	waitMesh(t, h[:2]...)
	must(t, h[0].KillAll())
	launch(t, h[2], h[1].IP) // the same disk in another machine
	waitConnected(t, h[2], 1)
	if _, next := attached(t, h[2]); next == ip {
		t.Errorf("%s was given out twice", ip)
	}
	for _, x := range []*lab.Host{h[1], h[2]} {
		if text := run(t, x, "status"); strings.Contains(text, "clone") {
			t.Errorf("host%d: %s", x.Index, text)
		}
	}
}

// After `weave connect`, a clone replaces an original that is gone, but is rejected while the original runs. Resetting the clone does not
// hand over the original's addresses.
//
//	host1 ═══ host2        host3: a clone of host1
func TestCloneIsToldToConnect(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 3}).Hosts
	launch(t, h[1])
	launch(t, h[0], h[1].IP)
	waitMesh(t, h[:2]...)
	run(t, h[0], "prime")
	cloneState(t, h[0], h[2])
	start := func() {
		t.Helper()
		if r := h[2].Weave("launch", h[1].IP); r.RC != 0 {
			t.Fatal(r)
		}
		isClone(t, h[2], h[0])
	}
	start()
	run(t, h[2], "connect", h[1].IP)
	isClone(t, h[2], h[0])
	waitMesh(t, h[:2]...)

	before := run(t, h[1], "status", "ipam")
	run(t, h[2], "reset")
	if after := run(t, h[1], "status", "ipam"); after != before {
		t.Errorf("a clone's reset changed who has which addresses:\n%s\nbefore:\n%s", after, before)
	}

	cloneState(t, h[0], h[2])
	start()
	run(t, h[0], "stop")
	waitConnected(t, h[1], 0)
	run(t, h[2], "connect", h[1].IP)
	waitMesh(t, h[1:]...)
	if text := run(t, h[2], "status"); strings.Contains(text, "clone") {
		t.Error(text)
	}
}

// Backup and restore work while daemons run, and the host gets its earlier state back. Another machine that restores the backup is refused
// while the original runs, and replaces it once it is gone.
//
//	host1 ═══ host2        host3: gets a backup of host1
func TestBackupAndRestore(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 3})
	h := l.Hosts
	launch(t, h[1])
	launch(t, h[0], h[1].IP)
	waitMesh(t, h[:2]...)
	run(t, h[0], "prime")
	run(t, h[0], "dns-add", "192.0.2.7", "-h", "printer.weave.local")
	c1, ip1 := attached(t, h[0])
	c2, _ := attached(t, h[1])
	backup := filepath.Join(l.Dir, "backup")
	run(t, h[0], "backup", backup)
	if info, err := os.Stat(backup); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	me := name(t, h[0])
	run(t, h[0], "dns-remove", "192.0.2.7", "-h", "printer.weave.local")
	restores(t, h[0], backup, "Restored the key of")
	waitMesh(t, h[:2]...)
	if now := run(t, h[0], "dns-lookup", "printer"); now != "192.0.2.7\n" || name(t, h[0]) != me {
		t.Errorf("restored: printer is %q, the host %s instead of %s", now, name(t, h[0]), me)
	}
	pings(t, c2, ip1, soon)
	must(t, os.WriteFile(backup+".bad", []byte("something else"), 0o600))
	refused(t, h[0], 1, "cannot be restored, and nothing was changed: it is not a backup of weave", "restore", backup+".bad")
	refused(t, h[0], 1, l.Dir+" is a directory: name a file", "restore", l.Dir)
	pings(t, c1, strings.TrimSpace(run(t, h[1], "attach", c2.Name)), soon)

	launch(t, h[2], h[1].IP)
	waitMesh(t, h...)
	refused(t, h[2], 1, "is a clone of host1", "restore", backup)
	run(t, h[2], "stop")
	must(t, h[0].KillAll())
	if r := h[2].Weave("restore", backup); r.RC != 0 || !strings.Contains(r.Stderr, "weave launch --resume") {
		t.Error(r)
	}
	run(t, h[2], "launch", "--resume")
	waitMesh(t, h[1:]...)
	if got := name(t, h[2]); got != me {
		t.Errorf("the host is %s, was %s", got, me)
	}
}
