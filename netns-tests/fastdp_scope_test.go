package netnstests

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// Hosts that may no longer talk to each other lose their kernel path:
//
//	c1 ── host1 ═══ host2 ═══ host3 ── c3     a full mesh at first
func TestFastdpOnlyWithPeers(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := mesh(t, lab.Config{Hosts: 3})
	h := l.Hosts
	c1, c2, _ := container(t, h[0], "10.2.1.1/24"), container(t, h[1], "10.2.1.2/24"), container(t, h[2], "10.2.1.3/24")
	onFast(t, h...)
	pings(t, c1, "10.2.1.3", soon)

	for _, x := range h {
		run(t, x, "stop")
	}
	launch(t, h[0], "--no-discovery")
	launch(t, h[2], "--no-discovery", h[1].IP)
	must(t, floods(t, h[0], 0), floods(t, h[2], 0), unreached(c1, "10.2.1.3"))

	launch(t, h[1], "--no-discovery", h[0].IP)
	run(t, h[2], "connect", h[1].IP)
	for i, n := range []int{1, 2, 1} {
		eventually(t, comeBack, func() error { return overlays(h[i], "fastdp", n) })
	}
	pings(t, c1, "10.2.1.3", settle)
	pings(t, c1, "10.2.1.2", soon)
	run(t, h[1], "stop")
	eventually(t, soon, func() error { return unreached(c1, "10.2.1.3") })
	pings(t, c1, "10.2.1.2", soon)
	launch(t, h[1], "--no-discovery", h[0].IP)
	must(t, floods(t, h[1], 2)) // the same options keep both peers: the one that host2 dials, and the one that dials it

	plug(t, h[0].RunDir, http.MethodPost, c1.Name, 7, "10.7.0.1/24")
	plug(t, h[1].RunDir, http.MethodPost, c2.Name, 7, "10.7.0.2/24")
	stations := func() int { // forwarding entries of that network on host2 that point to host1
		r := h[1].Run(t.Context(), nil, "", "nsenter", "--net="+filepath.Join(h[1].RunDir, "segment-7.netns"), "bridge", "fdb", "show")
		must(t, r.Err)
		return strings.Count(r.Stdout, "dst "+h[0].IP+" ") + strings.Count(r.Stdout, "dst "+h[0].IP6+" ")
	}
	eventually(t, soon, func() error {
		if _, err := c1.Ping("10.7.0.2", 56, time.Second); err != nil || stations() < 2 { // one entry is for flooding
			return fmt.Errorf("c1 is not known by the kernel path: %w", err)
		}
		return nil
	})
	run(t, h[1], "stop")
	launch(t, h[1], "--no-discovery") // host1 is no longer a target
	if must(t, floods(t, h[1], 1)); stations() != 0 {
		t.Error("another network still sends to host1")
	}
	run(t, h[1], "connect", h[0].IP)
	run(t, h[2], "connect", h[1].IP)
	eventually(t, comeBack, func() error { return overlays(h[1], "fastdp", 2) })

	run(t, h[1], "expel", "host3")
	eventually(t, soon, func() error { return errors.Join(floods(t, h[1], 1), unreached(c2, "10.2.1.3")) })

	run(t, h[0], "forget", h[1].IP)
	run(t, h[1], "forget", h[0].IP)
	pings(t, c1, "10.2.1.2", soon) // the connection stays until it drops
	run(t, h[1], "stop")
	must(t, floods(t, h[1], 0), unreached(c1, "10.2.1.2"))
	eventually(t, soon, func() error { return floods(t, h[0], 0) })
}

// floods returns an error unless a host's kernel floods to n peers.
func floods(t *testing.T, h *lab.Host, n int) error {
	r := h.Run(t.Context(), nil, "", "bridge", "fdb", "show")
	if r.Err != nil {
		return r.Err
	}
	if got := strings.Count(r.Stdout, "00:00:00:00:00:00"); got != n {
		return fmt.Errorf("host%d floods to %d peers, want %d", h.Index, got, n)
	}
	return nil
}

// unreached returns an error if a container reaches addr.
func unreached(c *lab.Container, addr string) error {
	if _, err := c.Ping(addr, 56, 200*time.Millisecond); err == nil {
		return fmt.Errorf("%s answers", addr)
	}
	return nil
}
