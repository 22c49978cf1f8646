package netnstests

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// Daemons that meet all at once with little processor time do not add to their load: few connections are duplicates, and few paths are
// taken twice. The test counts that work and not its time, which depends on the machine.
func TestStarvedHostsMeet(t *testing.T) {
	area.In(t, area.Crowd)
	const (
		hosts = 14
		pairs = hosts * (hosts - 1) / 2
		share = 0.25 // of one processor, for all
	)
	l := newLab(t, lab.Config{Hosts: hosts})
	var pids []int
	for _, h := range l.Hosts {
		launch(t, h)
		pid, err := h.DaemonPID()
		must(t, err)
		pids = append(pids, pid)
	}
	quota, err := lab.Starve(share, pids...)
	if errors.Is(err, lab.ErrNoQuota) {
		skip.Because(t, err)
	}
	must(t, err)
	defer func() { must(t, quota.Close()) }()

	began := time.Now()
	var commands sync.WaitGroup
	for _, h := range l.Hosts[1:] {
		commands.Go(func() {
			if r := h.Weave("connect", l.Hosts[0].IP); r.RC != 0 || r.Err != nil {
				t.Errorf("host%d: %v", h.Index, r)
			}
		})
	}
	commands.Wait()
	eventually(t, 2*time.Minute, func() error { // commands would take the daemons' time
		var log strings.Builder
		for _, h := range l.Hosts {
			log.WriteString(h.Log())
		}
		count := func(text string) int { return strings.Count(log.String(), text) }
		connections := count("connection added") - count("connection deleted")
		paths := count(`"on the kernel path`) - count(leftPath)
		if connections != 2*pairs || paths != 2*pairs {
			return fmt.Errorf("%d ends of connections and %d of kernel paths, want %d of each", connections, paths, 2*pairs)
		}
		return nil
	})
	duplicates := 0
	for _, h := range l.Hosts {
		duplicates += strings.Count(h.Log(), "Multiple connections")
	}
	duplicates /= 2 // both ends log each
	left := departures(l.Hosts)
	t.Logf("%d pairs met in %v, with %d duplicates; paths left: %v", pairs, time.Since(began).Round(time.Second), duplicates, left)
	if duplicates > pairs*2/3 {
		t.Errorf("%d pairs made %d duplicate connections", pairs, duplicates)
	}
	if n := left["\"it moves to a better link\""]; n > hosts/2 {
		t.Errorf("%d kernel paths began at the wrong address", n)
	}
}

// A host without state has nothing to compare, however long it has run. It enters a network in which another host does not answer:
//
//	host3 ─── host1 ═══ host2 (stalled)
func TestBlankHostAwaitsNoMember(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 3}).Hosts
	launchAll(t, h[:2])
	waitConnected(t, h[0], 1)
	launch(t, h[2])
	eventually(t, settle, func() error { // it then saves that it has no peers
		if !strings.Contains(h[2].Log(), "names are known") {
			return errors.New("host3 is still starting")
		}
		return nil
	})
	resume, err := h[1].Stall()
	must(t, err)
	defer resume()
	run(t, h[2], "connect", h[0].IP)
	waitConnected(t, h[2], 1)
}

// departures counts how often the hosts have left the kernel path, by reason.
func departures(hosts []*lab.Host) map[string]int {
	left := map[string]int{}
	for _, h := range hosts {
		for _, why := range whyLeft.FindAllStringSubmatch(h.Log(), -1) {
			left[why[1]]++
		}
	}
	return left
}

var whyLeft = regexp.MustCompile(leftPath + `.* why=(.*)`)
