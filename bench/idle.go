package main

import (
	"fmt"
	"strings"
	"time"

	"weave.example/weave/netns-tests/lab"
)

const (
	fewPeers      = 12
	allPeers      = 32 // the largest network that is still a full mesh
	settleFor     = 8 * time.Second
	idlePeersTime = 120 * time.Second
	// Daemons count as idle once their CPU time falls by less than a fifth from one window to the next.
	settleWindow  = 10 * time.Second
	settleWindows = 18
)

// idlePeers measures the memory cost of one more connected peer on the user-space path. It reads the anonymous resident memory of 2
// daemons, of 12, and of the same 12 among 32, always in a full mesh. The cost per peer comes from the last two readings, because the first
// few peers also touch code and allocate runtime tables that all peers share. One daemon's memory fluctuates by 0.2 MB.
func idlePeers(p *plan) (figures, error) {
	l, err := lab.New(lab.Config{Hosts: allPeers})
	if err != nil {
		return nil, err
	}
	defer l.Close()
	got := figures{}
	for _, step := range []struct {
		name string
		n    int
	}{{"rss2", 2}, {"rssFew", fewPeers}, {"rssAll", allPeers}} {
		if got[step.name], err = joinAndWeigh(l.Hosts[:step.n], l.Hosts[:min(step.n, fewPeers)]); err != nil {
			return nil, err
		}
	}
	got["perPeer"] = (got["rssAll"] - got["rssFew"]) * 1000 / (allPeers - fewPeers)
	return got, nil
}

// joinAndWeigh launches weave on the hosts that do not run it yet, and waits until all are connected and idle. It returns the mean
// anonymous memory of the watched daemons, in megabytes.
func joinAndWeigh(hosts, watched []*lab.Host) (float64, error) {
	for _, h := range hosts {
		if len(h.PIDs()) > 0 {
			continue
		}
		args := []string{"launch", "--no-fastdp"}
		if h != hosts[0] {
			args = append(args, hosts[0].IP)
		}
		if r := h.Weave(args...); r.RC != 0 || r.Err != nil {
			return 0, fmt.Errorf("%v", r)
		}
	}
	for _, h := range watched {
		err := lab.Eventually(60*time.Second, func() error {
			n := strings.Count(h.Weave("status", "connections").Stdout, " established ")
			if n < len(hosts)-1 {
				return fmt.Errorf("%s has %d of %d connections", h.Name, n, len(hosts)-1)
			}
			return nil
		})
		if err != nil {
			return 0, err
		}
	}
	if err := settle(hosts); err != nil {
		return 0, err
	}
	var sum float64
	for _, h := range watched {
		pid, err := h.DaemonPID()
		if err != nil {
			return 0, err
		}
		mb, err := anonymous(pid)
		if err != nil {
			return 0, err
		}
		sum += mb
	}
	return sum / float64(len(watched)), nil
}

// settle waits until the hosts' daemons are idle again after a change.
func settle(hosts []*lab.Host) error {
	before, err := cpuOf(hosts)
	if err != nil {
		return err
	}
	last := time.Duration(0)
	for range settleWindows {
		<-time.After(settleWindow)
		now, err := cpuOf(hosts)
		if err != nil {
			return err
		}
		if took := now - before; last > 0 && took*5 > last*4 {
			return nil
		}
		last, before = now-before, now
	}
	return nil
}
