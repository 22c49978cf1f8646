package guest

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"weave.example/weave/netns-tests/lab"
)

// A path that returns has new keys in both directions, whether its packets were lost or its states removed.
func TestKeysAreInstalledOnce(t *testing.T) {
	d := newDaemons(t, false, "--no-dns")
	d.onFast(t)
	d.replies(t)
	for _, fault := range []struct{ begin, end []string }{
		{
			[]string{"nft", "table inet own { chain leaving { type filter hook postrouting priority 0; meta l4proto esp drop; }; }"},
			[]string{"nft", "delete table inet own"},
		},
		{[]string{"ip", "xfrm", "state", "flush"}, []string{"true"}},
	} {
		left := strings.Count(d.a.Log(), "off the kernel path")
		d.a.command(fault.begin...)
		must(t, lab.Eventually(timeout, func() error {
			if strings.Count(d.a.Log(), "off the kernel path") == left {
				return fmt.Errorf("still on the kernel path after %q", fault.begin)
			}
			return nil
		}))
		for _, h := range d.h {
			connections(t, h, timeout, "established encrypted   sleeve")
		}
		before := d.wire.now().spis
		d.a.command(fault.end...)
		d.onFast(t)
		d.travelIn(t, "ESP with new keys", func(c crossed) (n int) {
			maps.DeleteFunc(c.spis, func(spi uint32, _ int) bool { return before[spi] > 0 })
			for _, count := range c.spis {
				n += count
			}
			return n
		})
		for spi := range before {
			if name := fmt.Sprintf("spi %#08x", spi); strings.Contains(d.a.command("ip", "xfrm", "state"), name) {
				t.Errorf("after %q, host1 has %s again", fault.begin, name)
			}
		}
	}
	d.wire.neverClear(t)
}

// command runs a program that must succeed, and returns its output.
func (e *end) command(args ...string) string {
	e.t.Helper()
	r := e.Run(e.t.Context(), nil, "", args[0], args[1:]...)
	if r.RC != 0 || r.Err != nil {
		e.t.Fatal(r)
	}
	return r.Stdout
}
