package netnstests

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"weave.example/weave/netns-tests/lab"
)

// The commands in docs/clients.md work, with the real wg-quick on a laptop without weave. All machines share one working directory.
func TestClientsPage(t *testing.T) {
	needs(t, "wg-quick", "ping", "curl")
	page, err := filepath.Abs("../docs/clients.md")
	must(t, err)
	hosts := newLab(t, lab.Config{Hosts: 4}).Hosts
	laptop, tools := hosts[3], t.TempDir()
	resolver := filepath.Join(tools, "resolv.conf")
	must(t, lab.QuickTools(tools),
		os.WriteFile(filepath.Join(tools, "sudo"), []byte("#!/bin/sh\nexec \"$@\"\n"), 0o755),
		os.WriteFile(filepath.Join(tools, "scp"), []byte("#!/bin/sh\n"), 0o755),
		os.WriteFile(resolver, nil, 0o644))
	must(t, unix.Mount(resolver, "/etc/resolv.conf", "", unix.MS_BIND, "")) // in the lab's mount namespace
	t.Cleanup(func() { must(t, unix.Unmount("/etc/resolv.conf", unix.MNT_DETACH)) })
	laptop.Env = []string{"PATH=" + tools + ":" + os.Getenv("PATH") + ":/usr/sbin:/sbin"}
	t.Cleanup(func() { shell(laptop, tools, `for dev in $(wg show interfaces); do ip link delete "$dev"; done`) })
	t.Chdir(t.TempDir())
	if n := follows(t, page, hosts); n < 5 {
		t.Errorf("the page shows only %d commands", n)
	}
}
