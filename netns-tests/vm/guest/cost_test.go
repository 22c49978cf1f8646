package guest

import (
	"errors"
	"testing"
	"time"

	"weave.example/weave/netns-tests/lab"
)

// This test measures ESP against clear VXLAN, on one shared processor without AES instructions. The figures are comparable only with each
// other. All data must arrive in both cases.
func TestCost(t *testing.T) {
	for _, sealed := range []bool{false, true} {
		what := map[bool]string{false: "VXLAN in clear", true: "VXLAN in ESP"}[sealed]
		t.Run(what, func(t *testing.T) {
			p := newPair(t, false)
			if sealed {
				a, b := handshake(t)
				p.a.shield(a)
				p.b.shield(b)
			}
			p.a.tunnel()
			p.b.tunnel()
			p.a.reaches(p.b)
			best := time.Hour
			for range 20 {
				if d, err := p.a.Ping(p.b.overlay, 56, time.Second); err == nil {
					best = min(best, d)
				}
			}
			eventually(t, func() error {
				if now := p.wire.now(); now.clear+now.esp == 0 {
					return errors.New("the capture has counted none of the pings")
				}
				return nil
			})
			if now := p.wire.now(); sealed != (now.clear == 0) {
				t.Fatalf("%s: %+v", what, now)
			}
			must(t, p.wire.stop()) // the capture costs more than the traffic
			got, err := lab.Transfer(p.a.NS, p.b.NS, p.b.overlay+":5001", 32<<20, time.Minute)
			must(t, err)
			t.Logf("%s: %.2f Gbit/s, best round trip %v", what, got.Gbps(), best)
		})
	}
}
