package guest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"weave.example/weave/netns-tests/lab"
)

// A daemon loads ESP's offload for the IP version that it uses, but only with --esp-offload. Super-frames then reach the network card in
// one piece, and leave it encrypted and with valid checksums. The test needs a kernel with modules, which no earlier test has loaded.
func TestOffload(t *testing.T) {
	t.Run("ESP blocked", blockedModules) // before anything has loaded them
	for _, c := range []struct {
		name, flags, loaded string
		v6                  bool
	}{
		{"default", "", "", false},
		{"overridden", "--esp-offload --no-esp-offload", "", false},
		{"IPv4", "--esp-offload", "esp4_offload", false},
		{"IPv6", "--esp-offload", "esp6_offload esp4_offload", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newDaemons(t, c.v6, strings.Fields(c.flags+" --no-dns")...)
			d.onFast(t)
			if got := offloads(t); got != c.loaded {
				t.Fatalf("the kernel has the modules %q, want %q", got, c.loaded)
			}
			d.replies(t)
			d.a.nft("table inet own { chain out { type filter hook postrouting priority 0; meta l4proto esp meta length > 1500 counter; }; }")
			_, err := lab.Transfer(d.c1.NS, d.c2.NS, "10.2.1.2:5001", 1<<20, timeout)
			must(t, err)
			if whole := !strings.Contains(d.a.nft("list table inet own"), "packets 0 "); whole != (c.loaded != "") {
				t.Errorf("super-frames passed IPsec in one piece: %v", whole)
			}
			damaged := d.b.Run(context.Background(), nil, "", "nstat", "-asz", "UdpInCsumErrors", "Udp6InCsumErrors")
			if strings.Count(damaged.Stdout, " 0 ") != 2 {
				t.Errorf("want no wrong checksums: %v", damaged)
			}
			d.wire.neverClear(t)
			if c.name == "IPv4" {
				d.reportsLaterIPsec(t)
			}
		})
	}
}

// reportsLaterIPsec checks that another program's IPsec behind the loaded offload is a problem while it lasts.
func (d *daemons) reportsLaterIPsec(t *testing.T) {
	t.Helper()
	const policy = "dst 192.0.2.9 dir out"
	reports := func(want bool) {
		t.Helper()
		if r := d.b.Weave("restart"); r.RC != 0 { // so that the keys change
			t.Fatal(r)
		}
		must(t, lab.Eventually(timeout, func() error {
			r := d.a.Weave("status")
			if r.RC != 0 || strings.Contains(r.Stdout+r.Stderr, "reboot to remove the module") != want {
				return fmt.Errorf("want a problem: %v, but %v", want, r)
			}
			return nil
		}))
	}
	d.a.ip("xfrm policy add %s tmpl proto esp", policy)
	reports(true)
	d.a.ip("xfrm policy delete %s", policy)
	reports(false)
}

// offloads lists the modules of ESP's offload that the kernel has loaded, the latest first.
func offloads(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("/proc/modules")
	if err != nil {
		t.Fatal("the test needs a kernel of scripts/debian-kernel.sh:", err)
	}
	var names []string
	for line := range strings.Lines(string(text)) {
		if name, _, _ := strings.Cut(line, " "); strings.HasSuffix(name, "_offload") {
			names = append(names, name)
		}
	}
	return strings.Join(names, " ")
}

// With the offload, a super-frame is encrypted only when it leaves the queue of the network card. A queue that cuts it first changes nothing:
// no segment is in clear, and none repeats a sequence number, which is also its nonce.
func TestQueueCutsSuperFrames(t *testing.T) {
	eachFamily(t, func(t *testing.T, p *pair) {
		p.connect(t)
		p.a.reaches(p.b)
		underlay, err := p.lab.Under.Sniff("", marker)
		must(t, err)
		shaped := p.a.Run(context.Background(), nil, "", "tc", "qdisc", "add", "dev", "eth0", "root", "tbf", "rate", "1gbit", "burst", "4k", "limit", "1m")
		if shaped.RC != 0 || shaped.Err != nil {
			t.Fatal(shaped)
		}
		var server net.Listener
		var client net.Conn
		must(t, p.b.Do(func() (err error) { server, err = net.Listen("tcp", ":5001"); return err }))
		defer server.Close()
		must(t, p.a.Do(func() (err error) { client, err = net.Dial("tcp", p.b.overlay+":5001"); return err }))
		defer client.Close()
		text := bytes.Repeat([]byte(marker), 10_000)
		go func() { _, _ = client.Write(text) }() // a failure shows below
		conn, err := server.Accept()
		must(t, err)
		defer conn.Close()
		must(t, conn.SetDeadline(time.Now().Add(timeout)))
		_, err = io.CopyN(io.Discard, conn, int64(len(text)))
		must(t, err)
		if seen := underlay.Stop(); seen.Marked > 0 {
			t.Errorf("the underlay carried clear text: %q", seen.Sample)
		}
		if n := p.b.xfrmStat("XfrmInStateSeqError"); n > 0 {
			t.Errorf("%d packets repeated a sequence number", n)
		}
	})
}
