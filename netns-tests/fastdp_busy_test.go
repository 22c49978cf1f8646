package netnstests

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// sparseEnv makes a network of more than two hosts sparse, and a pair idle after a short time.
func sparseEnv(idle time.Duration) []string {
	return []string{"WEAVE_TEST_SPARSE_ABOVE=2", "WEAVE_TEST_IDLE=" + idle.String()}
}

// stream sends ten datagrams a second to an address until stop is called.
func stream(t *testing.T, from *lab.Container, to, text string) (stop func()) {
	end, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		for tick := time.Tick(100 * time.Millisecond); ; {
			select {
			case <-tick:
				_ = from.Send("", to, text) // the receiver shows what arrives
			case <-end:
				return
			}
		}
	}()
	stop = sync.OnceFunc(func() {
		close(end)
		<-ended
	})
	t.Cleanup(stop)
	return stop
}

// onKernel returns an error unless each of two hosts without a connection has the other on the kernel path, or neither has.
func onKernel(a, b *lab.Host, want bool) error {
	for _, p := range [][2]*lab.Host{{a, b}, {b, a}} {
		r := p[0].Weave("status", "connections")
		if r.RC != 0 || strings.Contains(r.Stdout, fmt.Sprintf("(host%d) kernel ", p[1].Index)) != want {
			return fmt.Errorf("want host%d on the kernel path: %t; on host%d: %v", p[1].Index, want, p[0].Index, r)
		}
	}
	return nil
}

// In a sparse network, one-way traffic puts two hosts without a connection on the kernel path. They keep it while they are busy, also
// without a daemon, and lose it when they are idle or one is expelled:
//
//	           host1
//	          ╱     ╲
//	c2 ── host2 ═══► host3 ── c3
func TestFastdpBusyPair(t *testing.T) {
	area.In(t, area.Long, area.Kernel)
	t.Parallel()
	const idle, marker = 6 * time.Second, "MARKER-of-a-busy-pair"
	options := map[string][]string{"clear": nil}
	if area.Selected(area.Kernel) {
		options = map[string][]string{
			"ipsec":     {"--password", "word", "--fastdp-encryption", "ipsec"},
			"wireguard": {"--password", "word", "--fastdp-encryption", "wireguard"},
		}
	}
	for what, args := range options {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			l := newLab(t, lab.Config{Hosts: 3})
			one, two, three := l.Hosts[0], l.Hosts[1], l.Hosts[2]
			must(t, l.BlockTCPBetween(two, three))
			for _, h := range l.Hosts {
				h.Env = sparseEnv(idle)
				launch(t, h, append([]string{one.IP}[:min(h.Index-1, 1)], args...)...)
			}
			knows(t, two, 3)
			knows(t, three, 3)
			c2, c3 := container(t, two, "10.2.1.2/24"), container(t, three, "10.2.1.3/24")
			in, err := c3.Listen(":9")
			must(t, err)
			defer in.Close()
			must(t, onKernel(two, three, false))

			stop, began := stream(t, c2, "10.2.1.3:9", "busy"), time.Now()
			eventually(t, comeBack, func() error { return onKernel(two, three, true) })
			t.Logf("on the kernel path after %v", time.Since(began).Round(100*time.Millisecond))
			got, talk := count(t, c3), chat(t, c2, "2")
			eventually(t, soon, func() error {
				if got.of(talk.text(talk.at()/2)) == 0 {
					return errors.New("no broadcast arrives")
				}
				return nil
			})
			sent := talk.end()
			must(t, lab.Steadily(idle*3/2, func() error { stayed(t, two, three); return nil }))
			if n := got.twice(talk, sent); n > 0 {
				t.Errorf("%d of %d broadcasts arrived twice", n, sent)
			}

			for _, h := range []*lab.Host{two, three} {
				run(t, h, "stop")
				seen := sniffed(t, l, marker, func() {
					must(t, c2.Send("", "10.2.1.3:9", marker))
					_, err := in.Expect(marker, soon)
					must(t, err)
				})
				if args != nil && seen.Marked > 0 {
					t.Error("the wire carries clear text")
				}
				launch(t, h, append([]string{one.IP}, args...)...)
				eventually(t, settle, func() error { return onKernel(two, three, true) })
			}
			stayed(t, two, three)

			stop()
			eventually(t, settle, func() error { return errors.Join(onKernel(two, three, false), floods(t, two, 1), floods(t, three, 1)) })
			stream(t, c3, "10.2.1.2:9", "busy")
			eventually(t, comeBack, func() error { return onKernel(two, three, true) })
			run(t, one, "expel", "host3")
			eventually(t, soon, func() error { return floods(t, two, 1) })
		})
	}
}
