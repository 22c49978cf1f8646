//go:build scale

package netnstests

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// Twelve daemons share 1 % of a processor for the time in WEAVE_STARVE, and then three times what they need. The kernel forwards all the while, and every
// path is back within 30 seconds. No daemon leaves a path, and each says what it lacks. WEAVE_SCALE sets another
// number of daemons, and WEAVE_SHARE another percentage.
func TestStarvation(t *testing.T) {
	area.In(t, area.Hosts)
	span, err := time.ParseDuration(os.Getenv("WEAVE_STARVE"))
	if err != nil {
		skip.Because(t, "starving twelve daemons takes minutes; set WEAVE_STARVE=1m")
	}
	hosts, percent := numberIn("WEAVE_SCALE", 12), numberIn("WEAVE_SHARE", 1)
	l := newLab(t, lab.Config{Hosts: hosts})
	defer func() {
		if left := departures(l.Hosts); len(left) > 0 {
			t.Errorf("paths were left: %v", left)
		}
	}()
	launchAll(t, l.Hosts)
	var pids []int
	var cs []*lab.Container
	for _, h := range l.Hosts {
		pid, err := h.DaemonPID()
		must(t, err)
		pids, cs = append(pids, pid), append(cs, container(t, h, fmt.Sprintf("10.2.1.%d/24", h.Index)))
	}
	onFast(t, l.Hosts...)
	stop := pingRing(t, cs)
	used := func(span time.Duration) float64 {
		before := lab.ProcessorTime(pids...)
		<-time.After(span)
		return float64(lab.ProcessorTime(pids...)-before) / float64(span)
	}
	used(10 * time.Second) // the mesh calms down
	need := used(10 * time.Second)
	t.Logf("the daemons need %.1f %% of a processor", 100*need)

	quota, err := lab.Starve(float64(percent)/100, pids...)
	if errors.Is(err, lab.ErrNoQuota) {
		skip.Because(t, err)
	}
	must(t, err)
	defer func() { must(t, quota.Close()) }()
	t.Logf("they got %.1f %% for %v", 100*used(span), span)
	must(t, quota.Set(3*need))

	// The paths must also stay: a daemon's first answers may be out of date.
	fed, back := time.Now(), time.Duration(0)
	for time.Since(fed) < 45*time.Second {
		n := kernelPaths(l.Hosts)
		since := time.Since(fed)
		if n < hosts*(hosts-1) {
			back = since
		}
		t.Logf("%4.1f s: %d kernel paths, then %.1f %% used", since.Seconds(), n, 100*used(3*time.Second))
	}
	if back > 30*time.Second {
		t.Errorf("paths were missing after %v", back.Round(time.Second))
	}
	if sent, lost := stop(); lost > 0 {
		t.Errorf("%d of %d pings were lost", lost, sent)
	} else {
		t.Logf("all %d pings were answered", sent)
	}
	for _, h := range l.Hosts {
		if !strings.Contains(h.Log(), "short of processor time") {
			t.Errorf("host%d did not say what it lacks", h.Index)
		}
	}
}

// numberIn returns the number in an environment variable, or otherwise.
func numberIn(variable string, otherwise int) int {
	if n, err := strconv.Atoi(os.Getenv(variable)); err == nil {
		return n
	}
	return otherwise
}

// kernelPaths returns the number of established connections on the kernel path, summed over the hosts.
func kernelPaths(hosts []*lab.Host) int {
	var n atomic.Int64
	var wg sync.WaitGroup
	for _, h := range hosts {
		wg.Go(func() {
			for line := range strings.Lines(h.Weave("status", "connections").Stdout) {
				if strings.Contains(line, " established ") && strings.Contains(line, " fastdp ") {
					n.Add(1)
				}
			}
		})
	}
	wg.Wait()
	return int(n.Load())
}

// pingRing makes each container ping the next one twice a second, until stop is called. Container i has the address 10.2.1.(i+1).
func pingRing(t *testing.T, cs []*lab.Container) (stop func() (sent, lost int64)) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	var sent, lost atomic.Int64
	for i, c := range cs {
		next := fmt.Sprintf("10.2.1.%d", (i+1)%len(cs)+1)
		pings(t, c, next, settle)
		wg.Go(func() {
			for tick := time.Tick(500 * time.Millisecond); ctx.Err() == nil; <-tick {
				sent.Add(1)
				if _, err := c.Ping(next, 56, 2*time.Second); err != nil {
					lost.Add(1)
				}
			}
		})
	}
	t.Cleanup(wg.Wait)
	return func() (int64, int64) {
		cancel()
		wg.Wait()
		return sent.Load(), lost.Load()
	}
}
