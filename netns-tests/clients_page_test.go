package netnstests

import (
	"os"
	"path/filepath"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// The commands in docs/clients.md work, with the real wg-quick on a laptop without weave. All machines share one working directory.
func TestClientsPage(t *testing.T) { // serial: it changes the directory
	area.In(t, area.Hosts)
	needs(t, "wg-quick", "ping", "curl", "unshare")
	page, err := filepath.Abs("../docs/clients.md")
	must(t, err)
	hosts := newLab(t, lab.Config{Hosts: 4}).Hosts
	laptop, tools := hosts[3], t.TempDir()
	must(t, lab.QuickTools(tools))
	// Like plain Debian, the laptop has no resolvconf until the page installs one.
	must(t, os.Rename(filepath.Join(tools, "resolvconf"), filepath.Join(tools, "openresolv")))
	const apt = `case " $* " in *" openresolv "*) cp "${0%/*}/openresolv" "${0%/*}/resolvconf" ;; esac`
	// Only the laptop's programs see the resolver that wg-quick sets.
	const resolving = `PATH=${PATH#*:} exec unshare -m sh -c 'mount --bind "${0%/*}/resolv.conf" /etc/resolv.conf && exec "${0##*/}" "$@"' "$0" "$@"`
	for name, script := range map[string]string{"sudo": `exec "$@"`, "scp": "", "apt": apt, "curl": resolving, "ping": resolving} {
		must(t, os.WriteFile(filepath.Join(tools, name), []byte("#!/bin/sh\n"+script+"\n"), 0o755))
	}
	laptop.Env = []string{"PATH=" + tools + ":" + os.Getenv("PATH")}
	t.Cleanup(func() { shell(laptop, tools, `for dev in $(wg show interfaces); do ip link delete "$dev"; done`) })
	t.Chdir(t.TempDir())
	if n := follows(t, page, hosts); n < 5 {
		t.Errorf("the page shows only %d commands", n)
	}
}
