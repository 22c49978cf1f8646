package wiring

import (
	"cmp"
	"maps"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/peer"
)

const (
	// A smaller MTU is applied after shrinkChecks consecutive checks, a larger one after it has held for growDelay.
	shrinkChecks = 2
	growDelay    = 30 * time.Second
	// awayHold is how long the limits of an absent peer still count. It covers a reboot.
	awayHold = 5 * time.Minute
)

// mtuChoice decides when --mtu auto changes the MTU. It is pure, and its zero value is ready.
type mtuChoice struct {
	peers     map[peer.Name]peerLimits
	measuring bool      // a path has no size yet
	checks    int       // consecutive checks that asked for a smaller MTU
	growing   time.Time // since when a larger MTU fits
}

// peerLimits are the largest packets for a peer, in bytes; 0 means no limit is known.
type peerLimits struct {
	path    int       // what passes unfragmented
	accepts int       // what it announces
	seen    time.Time // when it last had a path with a size
}

// observe updates the limits. A peer keeps them while its path is measured again, and for awayHold while it is expected back.
func (c *mtuChoice) observe(now time.Time, v *peer.View, reports dataplane.PathReports, expected func(peer.Name) bool) {
	if c.peers == nil {
		c.peers = map[peer.Name]peerLimits{}
	}
	maps.DeleteFunc(c.peers, func(n peer.Name, l peerLimits) bool {
		return now.Sub(l.seen) > awayHold || v.Peer(n) == nil && !expected(n)
	})
	c.measuring = false
	for _, p := range v.Peers {
		if p.Name == v.Self.Name {
			continue
		}
		l, known := c.peers[p.Name]
		r := reports[p.Name]
		sized := r.Kind != 0 && r.Kind != peer.CandidateStream // a stream carries any size
		if sized || !known {
			l.seen = now
		}
		if l.accepts = int(p.MTU); sized {
			l.path = cmp.Or(r.Fit, l.path)
			c.measuring = c.measuring || l.path == 0
		}
		c.peers[p.Name] = l
	}
}

// choose returns the MTU that fits all paths of this host, or 0 if that is unknown, and the MTU to use in place of current.
func (c *mtuChoice) choose(now time.Time, current int) (fit, next int) {
	want := config.MaxMTU
	for _, l := range c.peers {
		if l.path != 0 {
			fit = min(cmp.Or(fit, config.MaxMTU), max(l.path, config.MinMTU))
		}
		if l.accepts != 0 {
			want = min(want, max(l.accepts, config.MinMTU))
		}
	}
	if fit == 0 || c.measuring {
		c.growing = time.Time{}
		return 0, current
	}
	want = min(want, fit)
	if c.checks++; want >= current {
		c.checks = 0
	}
	if want <= current {
		c.growing = time.Time{}
	} else if c.growing.IsZero() {
		c.growing = now
	}
	if c.checks < shrinkChecks && (c.growing.IsZero() || now.Sub(c.growing) < growDelay) {
		return fit, current
	}
	c.growing, c.checks = time.Time{}, 0
	return fit, want
}
