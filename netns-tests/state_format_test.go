package netnstests

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A daemon has its whole state in memory, so damage to its file loses nothing.
func TestStateDamagedUnderDaemon(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, h)
	me := name(t, h)
	c, address := attached(t, h)
	good(t, h.Policy("default deny\n"))
	isWhole := func(after string) {
		t.Helper()
		ps := run(t, h, "ps", c.Name)
		if now := name(t, h); now != me || !strings.Contains(ps, address+"/") {
			t.Fatalf("after %s the host is %s with %q, want %s with %s", after, now, ps, me, address)
		}
		outputHas(t, h, "policy show", "default deny", true)
	}
	state := filepath.Join(h.StateDir, "weave.db")
	for how, damage := range map[string]func() error{
		"overwriting": func() error { return os.WriteFile(state, bytes.Repeat([]byte("text"), 20000), 0o600) },
		"truncation":  func() error { return os.Truncate(state, 0) },
		"removal":     func() error { return os.Remove(state) },
	} {
		must(t, damage())
		backup := backupOf(t, h)
		good(t, h.Weave("restart"))
		isWhole(how + " and a restart")
		restores(t, h, backup, "Restored the key of")
		isWhole(how + " and a restore")
	}

	must(t, os.Truncate(state, 0))
	prints(t, "written anew from memory", h.Weave, "log")
	crashDaemon(t, h)
	isWhole("a crash")
}

// A daemon that cannot replace its damaged file is not restarted.
func TestRestartSparesOnlyCopyOfState(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	fill := smallDisk(t, h)
	launch(t, h)
	me := name(t, h)
	fill()
	state, err := os.OpenFile(filepath.Join(h.StateDir, "weave.db"), os.O_WRONLY, 0)
	must(t, err)
	_, err = state.Write(make([]byte, 2*os.Getpagesize()))
	must(t, err, state.Close())
	bad(t, h.Weave("restart"), "weave was not restarted")
	backupOf(t, h)

	must(t, os.Remove(filepath.Join(h.StateDir, "fill")))
	outputHas(t, h, "status", "DiskFault", false)
	good(t, h.Weave("restart"))
	if now := name(t, h); now != me {
		t.Errorf("the host is %s, was %s", now, me)
	}
}

// A state of format 1 runs on a full or read-only disk, and its file stays unchanged until the disk works.
func TestConversionOnBadDisk(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	previous := releaseBinary(t, previousRelease)
	for _, fault := range []string{"no space left", "read-only file system"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
			fill := smallDisk(t, h)
			h.Bin = previous
			launch(t, h, "--password=secret")
			me := name(t, h)
			c, address := attached(t, h)
			run(t, h, "expose")
			greets(t, c.NS, "0.0.0.0:90", "hello")
			run(t, h, "service", "export", "9000", address+":90")
			run(t, h, "stop")
			eventually(t, soon, func() error { return gone(h) })
			state := filepath.Join(h.StateDir, "weave.db")
			original, err := os.ReadFile(state)
			must(t, err)
			fill()
			if fault == "read-only file system" {
				must(t, syscall.Mount("", h.StateDir, "", syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
			}

			h.Bin = ""
			good(t, h.Weave("launch", "--resume"))
			outputHas(t, h, "status", fault, true)
			outputHas(t, h, "ps "+c.Name, address+"/", true)
			backupOf(t, h)
			if now, err := os.ReadFile(state); !bytes.Equal(now, original) {
				t.Fatalf("the file was changed (%v)", err)
			}

			must(t, syscall.Mount("", h.StateDir, "", syscall.MS_REMOUNT, ""), os.Remove(filepath.Join(h.StateDir, "fill")))
			good(t, h.Policy("default deny\n"))
			if copied, err := os.ReadFile(state + ".format1"); err != nil || !bytes.HasPrefix(original, copied) {
				t.Errorf("the copy differs from the original (%v)", err)
			}
			crashDaemon(t, h)
			outputHas(t, h, "policy show", "default deny", true)
			if now := name(t, h); now != me {
				t.Errorf("the host is %s, was %s", now, me)
			}
		})
	}
}

// A host goes back to the previous release with the copy of its state, and upgrades again.
//
//	early, late ── host1 (previous, now, previous, now) ═══ host2 (previous) ── far
func TestGoingBack(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	previous := releaseBinary(t, previousRelease)
	hosts := newLab(t, lab.Config{Hosts: 2}).Hosts
	h := hosts[0]
	peer := hosts[1]
	h.Bin = previous
	peer.Bin = previous
	launch(t, peer, "--password=secret")
	launch(t, h, "--password=secret", peer.IP)
	waitMesh(t, hosts...)
	me := name(t, h)
	far, _ := attached(t, peer)
	early, ofEarly := attached(t, h)
	install := func(bin string) {
		t.Helper()
		run(t, h, "stop")
		h.Bin = bin
	}
	resume := func(addresses ...string) {
		t.Helper()
		good(t, h.Weave("launch", "--resume"))
		waitMesh(t, hosts...)
		ps := run(t, h, "ps", early.Name)
		if now := name(t, h); now != me || !strings.Contains(ps, ofEarly+"/") {
			t.Fatalf("the host is %s with %q, want %s with %s", now, ps, me, ofEarly)
		}
		for _, address := range addresses {
			pings(t, far, address, settle)
		}
	}
	const now = "" // see lab.Host.Bin
	backup := filepath.Join(t.TempDir(), "backup")
	run(t, h, "backup", backup)
	h.Bin = now
	refused(t, h, 1, "run 'weave stop' first", "restore", backup) // the running daemon could not read the converted state
	install(now)
	resume(ofEarly)
	late, ofLate := attached(t, h)

	install(previous)
	bad(t, h.Weave("launch", "--resume"), "(schema 2, this one knows 1): use that version")
	copied := filepath.Join(h.StateDir, "weave.db.format1")
	good(t, h.Weave("restore", copied))
	resume(ofEarly)
	_, next := attached(t, h)
	if again := attachTo(t, h, late); again != ofLate || next == ofLate || next == ofEarly {
		t.Errorf("the later container had %s and has %s, and a new one got %s", ofLate, again, next)
	}
	pings(t, far, ofLate, settle)

	install(now)
	resume(ofEarly, ofLate, next)
	run(t, h, "reset")
	if _, err := os.Stat(copied); !os.IsNotExist(err) {
		t.Errorf("the reset has left the copy: %v", err)
	}
}
