package netnstests

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

func backupOf(t *testing.T, h *lab.Host) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "backup")
	run(t, h, "backup", path)
	return path
}

func TestBackupWritesThrough(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := mesh(t, lab.Config{Hosts: 1}).Hosts[0]
	run(t, h, "stop")
	want := run(t, h, "backup", "-")
	dir := t.TempDir() + "/"
	must(t, os.WriteFile(dir+"file", []byte("old"), 0o644), os.Link(dir+"file", dir+"earlier"), unix.Mkfifo(dir+"pipe", 0o600))
	for link, to := range map[string]string{"link": "file", "dangling": "new", "full": "/dev/full", "stdout": "/dev/stdout"} {
		must(t, os.Symlink(to, dir+link))
	}
	hasMode := func(name string, mode fs.FileMode) {
		t.Helper()
		if info, err := os.Lstat(dir + name); err != nil || info.Mode() != mode {
			t.Fatalf("%s should have mode %v: %v, %v", name, mode, info, err)
		}
	}
	read := func(name string) string {
		text, _ := os.ReadFile(dir + name)
		return string(text)
	}
	for link, to := range map[string]string{"link": "file", "dangling": "new"} {
		run(t, h, "backup", dir+link)
		hasMode(link, fs.ModeSymlink|0o777)
		hasMode(to, 0o600)
		if read(to) != want {
			t.Errorf("%s lacks the backup", to)
		}
	}
	if read("earlier") != "old" {
		t.Error("the file was not replaced atomically")
	}
	piped := make(chan string, 1)
	go func() { piped <- read("pipe") }()
	run(t, h, "backup", dir+"pipe")
	hasMode("pipe", fs.ModeNamedPipe|0o600)
	if <-piped != want || run(t, h, "backup", dir+"stdout") != want {
		t.Error("a pipe lacks the backup")
	}
	refused(t, h, 1, "no space left", "backup", dir+"full")
	refused(t, h, 1, "is a directory", "backup", dir)
}

func TestRestoreFromBeforeJoin(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 2}).Hosts
	launch(t, h[0])
	good(t, h[0].Policy("default allow\n"))
	launch(t, h[1])
	good(t, h[1].Policy("default deny\n"))
	backup := backupOf(t, h[1])
	spent := invitationOf(t, h[0])
	good(t, h[1].Weave("join", spent))
	good(t, h[0].Weave("invite", "--cancel"))
	good(t, h[0].Weave("restart")) // it now admits host2's key without the password
	waitMesh(t, h...)
	staysOut := func() {
		t.Helper()
		outputHas(t, h[1], "status", "from before it joined", true)
		good(t, h[0].Weave("connect", h[1].IP))
		prints(t, "restored from a backup", h[0].Weave, "status", "connections")
		waitConnected(t, h[1], 0)
	}
	reports(t, h[1], "from before this host joined", "restore", backup)
	staysOut()
	crashDaemon(t, h[1])
	staysOut()

	run(t, h[1], "stop")
	bad(t, h[1].Weave("join", spent), "invitation")
	conf := filepath.Join(t.TempDir(), "weave.conf")
	must(t, os.WriteFile(conf, []byte("join = "+spent+"\n"), 0o600))
	reports(t, h[1], "cannot join with the invitation in its options", "launch", "--config", conf)
	staysOut()
	good(t, h[1].Weave("restart"))
	staysOut()

	joinsAt(t, h[1], h[0])
	waitMesh(t, h...)
	outputHas(t, h[1], "status", "backup", false)
	prints(t, "^default allow$", h[1].Weave, "policy", "show")
}

// host1 loses its state, host2 is a member, and host3 is unknown to the backups.
func TestRestoreOverMissingState(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 3}).Hosts
	launch(t, h[0], "--password=old")
	alone := backupOf(t, h[0])
	launch(t, h[1], "--password=old", h[0].IP)
	waitMesh(t, h[:2]...)
	stale := invitationOf(t, h[0])
	backups := []string{backupOf(t, h[0]), backupOf(t, h[1])}
	good(t, h[1].Weave("password", "rotate"))
	rebuild := func(h *lab.Host, backup string) {
		t.Helper()
		wipe(t, h)
		good(t, h.Weave("restore", backup))
		good(t, h.Weave("launch", "--resume"))
	}
	refusesStranger := func() {
		t.Helper()
		good(t, h[2].Weave("connect", h[0].IP))
		outputHas(t, h[0], "status", "has refused the unknown host", true)
		if shown := h[0].Weave("policy", "show"); strings.Contains(shown.Stdout, "deny") {
			t.Fatalf("the stranger's policy has spread: %v", shown)
		}
	}
	rebuild(h[0], backups[0])
	launch(t, h[2], "--password=old")
	good(t, h[2].Policy("default deny\n"))
	refusesStranger()
	bad(t, h[2].Weave("join", stale), "invitation")
	good(t, h[0].Weave("restore", backups[0])) // none of this confirms the password
	good(t, h[0].Weave("connect", h[0].IP, h[1].IP))
	crashDaemon(t, h[0])
	refusesStranger()

	rebuild(h[1], backups[1]) // the whole network is restored
	waitMesh(t, h...)
	outputHas(t, h[0], "status", "backup", false)

	must(t, h[1].KillAll())
	rebuild(h[0], alone)
	refusesStranger()
	invitationOf(t, h[0])
	waitMesh(t, h[0], h[2])
}

// The daemon starts again in its own process after a restore. It takes its containers over as any other successor does.
func TestRestoreKeepsContainers(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	asRootAndUser(t, 1, func(_ *testing.T, o operator, _ *lab.Lab) {
		o.exportsGreeter()
		o.does("weave backup copy; weave restore copy")
		o.until(greetedAt7000)
		o.hasNoFailure()
	})
}
