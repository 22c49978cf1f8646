package guest

import (
	"os"
	"strings"
	"testing"
	"time"
)

// espRule matches ESP in a firewall, and espNeeds is how weave names it.
const (
	espRule  = "meta l4proto esp"
	espNeeds = "IP protocol 50"
)

// drop makes the host's firewall, the table "own", drop the incoming packets that a rule matches.
func (e *end) drop(rule string) {
	e.t.Helper()
	e.nft("table inet own { chain coming { type filter hook input priority 0; " + rule + " drop; }; }")
}

// finds checks that weave check prints a text. It must find no problem, also none of the daemon, and no fault in the kernel's encryption.
func (e *end) finds(text string) {
	e.t.Helper()
	out := weave(e.t, e.Host, "check")
	if !strings.Contains(out, text) || strings.Contains(out, "warning  daemon") || strings.Contains(out, "warning  kernel path") {
		e.t.Errorf("host%d: want %q, and no false alarm:\n%s", e.Index, text, out)
	}
}

// bypassesDrop makes host2 drop the kernel path's packets for a while. A stream must move to user space and back, and stay encrypted. weave
// must name what the firewall needs to allow.
func (d *daemons) bypassesDrop(t *testing.T, rule, needs string) {
	t.Helper()
	s := newStream(t, d.c1.NS, d.c2.NS, "10.2.1.2:7", 10*time.Millisecond)
	s.lossy.Store(true)
	s.passes(t)
	d.b.drop(rule)
	for _, h := range d.h {
		connections(t, h, timeout, "established encrypted   sleeve", "they travel in", needs)
	}
	s.passes(t)
	d.b.finds("frames take a slower way: allow")
	d.b.nft("delete table inet own")
	d.onFast(t)
	s.passes(t)
	s.end()
	d.wire.neverClear(t)
}

// blockedModules launches weave on a kernel that may not load ESP. The kernel path then uses WireGuard.
func blockedModules(t *testing.T) {
	const file = "/etc/modprobe.d/no-esp.conf"
	must(t, os.MkdirAll("/etc/modprobe.d", 0o755), os.WriteFile(file, []byte("install esp4 /bin/false\ninstall esp6 /bin/false\n"), 0o644))
	t.Cleanup(func() { must(t, os.Remove(file)) })
	d := newDaemons(t, false, "--no-dns")
	for _, h := range d.h {
		connections(t, h, timeout, "established encrypted   fastdp", "shield=wireguard")
	}
	d.replies(t)
	d.wire.neverClear(t)
}
