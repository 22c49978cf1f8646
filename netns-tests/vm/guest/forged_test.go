package guest

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weave.example/weave/netns-tests/lab"
)

// Users and containers of a member put no frame on an encrypted kernel path, in the network weave or a created one, with or without a
// daemon, and again after a firewall's reload has flushed the rules. A flush puts no traffic on the wire in clear and admits no stranger
// and no user, even if no daemon restores the rules.
func TestForged(t *testing.T) {
	for _, c := range []struct {
		name, by string
		v6       bool
	}{{"IPsec", "ipsec", false}, {"IPsec over IPv6", "ipsec", true}, {"WireGuard", "wireguard", false}} {
		t.Run(c.name, func(t *testing.T) {
			d := newDaemons(t, c.v6, "--fastdp-encryption", c.by)
			forger, err := d.h[0].NewForger()
			must(t, err)
			plug(t, d.h[0], d.c1, "10.3.1.1/24")
			plug(t, d.h[1], d.c2, "10.3.1.2/24")
			d.onFast(t)
			frame := func(text string) []byte {
				return lab.Frame(lab.Broadcast(), net.HardwareAddr{2, 0, 0, 0, 0, 9}, 0x88b6, append([]byte(text), make([]byte, 40)...))
			}
			sniff := func(c *lab.Container, dev, text string) *lab.Sniffer {
				s, err := c.Sniff(dev, text)
				must(t, err)
				return s
			}
			keepsOut := func(when string, send func(vni uint32)) {
				for dev, vni := range map[string]uint32{"ethwe": 0x776561, "ethwe7": 0x577007} {
					here, there, control := sniff(d.c1, dev, marker), sniff(d.c2, dev, marker), sniff(d.c2, dev, "control")
					tap, err := d.c1.OpenTap(dev)
					must(t, err)
					for range 3 { // the first may wait for a neighbour
						send(vni)
						before := control.Seen().Marked
						eventually(t, func() error {
							if must(t, tap.Send(frame("control"))); control.Seen().Marked == before {
								return errors.New("the frame of a container did not come")
							}
							return nil
						})
					}
					must(t, tap.Close())
					control.Stop()
					for _, s := range []*lab.Sniffer{here, there} {
						if seen := s.Stop(); seen.Marked > 0 {
							t.Errorf("%s: %d frames came in on %s, such as %q", when, seen.Marked, dev, seen.Sample)
						}
					}
				}
			}
			forge := func(vni uint32) {
				_, err := forger.Send(d.h[1], c.v6, func(way string) []byte { return lab.VXLAN(vni, frame(marker+" "+way)) })
				must(t, err)
			}
			keepsOut("with a daemon", forge)

			s := newStream(t, d.c1.NS, d.c2.NS, "10.2.1.2:7", 5*time.Millisecond)
			s.passes(t)
			d.a.reload()
			d.b.reload()
			s.passes(t)
			weave(t, d.h[0], "stop")
			keepsOut("without a daemon", forge)
			eventually(t, func() error {
				if _, err := os.Stat(filepath.Join(d.h[0].RunDir, "taps.sock")); err == nil {
					return errors.New("the keeper still waits for the next daemon")
				}
				return nil
			})
			d.a.flush()
			s.passes(t)
			d.wire.neverClear(t)
			keepsOut("without a daemon and rules", forge)

			third := newEnd(t, d.lab.Hosts[2], d.h[0], c.v6)
			keepsOut("from a stranger, without rules", func(vni uint32) {
				must(t, third.Do(func() error { return sendPayload(third, d.a, lab.VXLAN(vni, frame(marker))) }))
			})
			if c.by == "ipsec" && !c.v6 {
				d.handsOverSenders(t)
			}
		})
	}
}

// handsOverSenders checks that a daemon has its table about senders before that of the keeper ends, and that a reset leaves neither.
func (d *daemons) handsOverSenders(t *testing.T) {
	t.Helper()
	weave(t, d.h[0], "launch", "--resume")
	if tables := d.a.nft("list tables"); strings.Contains(tables, "senders-a") || !strings.Contains(tables, "senders-b") {
		t.Errorf("after a launch the host has\n%s", tables)
	}
	saved := d.a.nft("list ruleset")
	if r := d.a.Run(t.Context(), nil, "flush ruleset\n"+saved, "nft", "-f", "-"); r.RC != 0 {
		t.Errorf("the saved ruleset does not load: %v", r)
	}
	weave(t, d.h[0], "stop")
	for i, e := range []*end{d.a, d.b} { // without a daemon and with one
		weave(t, d.h[i], "reset", "--force")
		if tables := e.nft("list tables"); strings.Contains(tables, "weave") {
			t.Errorf("after a reset host%d has\n%s", i+1, tables)
		}
	}
}

// flush replaces all rules by the host's own, as a firewall's reload does.
func (e *end) flush() {
	e.t.Helper()
	own := e.Run(e.t.Context(), nil, "", "nft", "list table inet labforger").Stdout // empty without a forger
	e.nft("flush ruleset\n" + own)
}

// reload is like flush, and waits for the daemon's repair.
func (e *end) reload() {
	e.t.Helper()
	e.flush()
	eventually(e.t, func() error {
		if !strings.Contains(e.nft("list tables"), "weave-fastdp") {
			return errors.New("the daemon has not restored its rules")
		}
		return nil
	})
}
