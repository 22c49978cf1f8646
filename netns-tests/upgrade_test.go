package netnstests

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// outage pings every few milliseconds while during runs. It returns the longest time without an answer, and the number of pings not
// answered within limit.
func outage(t *testing.T, c *lab.Container, addr string, limit time.Duration, during func()) (longest time.Duration, lost int) {
	t.Helper()
	const every = 5 * time.Millisecond
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		last := time.Now()
		for {
			select {
			case <-stop:
				return
			case <-time.After(every):
			}
			if _, err := c.Ping(addr, 56, limit); err != nil {
				lost++
				continue
			}
			longest, last = max(longest, time.Since(last)), time.Now()
		}
	}()
	during()
	pings(t, c, addr, tooLate)
	close(stop)
	<-done
	return longest, lost
}

// The daemon is stopped and relaunched, as in an upgrade. On the kernel path no packet is lost. In user space traffic pauses for half a
// second, or longer on a busy machine.
//
//	c1 ── host1 (stopped and launched) ═══ host2 ── c2
func TestUpgradeOutage(t *testing.T) { // serial: it measures time
	area.In(t, area.Long)
	for _, path := range []struct {
		name   string
		flags  []string
		limit  time.Duration
		answer time.Duration // timeout for one ping
	}{{"fastdp", nil, 0, time.Second}, {"sleeve", []string{"--no-fastdp"}, 1500 * time.Millisecond, 50 * time.Millisecond}} {
		t.Run(path.name, func(t *testing.T) {
			t.Parallel()
			p := newPair(t, lab.Config{}, path.flags...)
			h1, h2 := p.Hosts[0], p.Hosts[1]
			for _, h := range p.Hosts {
				eventually(t, settle, func() error {
					if r := h.Weave("report", "-f", "{{range .Router.Connections}}{{.Attrs.name}}{{end}}"); r.Stdout != path.name {
						return fmt.Errorf("%v", r)
					}
					return nil
				})
			}
			for _, c := range []*lab.Container{p.c1, p.c2} {
				to := map[*lab.Container]string{p.c1: "10.2.1.2", p.c2: "10.2.1.1"}[c]
				longest, lost := outage(t, c, to, path.answer, func() {
					began := time.Now()
					run(t, h1, "stop")
					t.Logf("stop took %v until %v", time.Since(began), time.Now().UTC().Format("05.000"))
					launch(t, h1, append([]string{h2.IP}, path.flags...)...)
					t.Logf("launched after %v at %v", time.Since(began), time.Now().UTC().Format("05.000"))
					if path.limit == 0 {
						time.Sleep(7 * time.Second) // the new daemon leaves an unconfirmed kernel path after 6 s
					}
				})
				t.Logf("%s: %d pings lost, %v without an answer at most", path.name, lost, longest)
				if path.limit == 0 && lost > 0 || path.limit > 0 && longest > path.limit {
					t.Errorf("%s is interrupted", path.name)
				}
			}
			for _, h := range p.Hosts {
				if strings.Contains(h.Log(), "off the kernel path") {
					t.Errorf("%s has left the kernel path", h.Name)
				}
			}
		})
	}
}
