package mesh

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weave.example/weave/peer"
	"weave.example/weave/peer/control"
)

const (
	refusalsTime = 2 * time.Second       // for all targets to answer; most do at once
	refusalsLook = 20 * time.Millisecond // between two looks at the published view
	refusedAgain = 10 * time.Minute      // between log lines about one host that we refuse
	refusedHosts = 256                   // that are remembered for that
)

// Refusals implements api.Secrets.
func (s *Secrets) Refusals(ctx context.Context, targets []string) []string {
	ctx, cancel := context.WithTimeout(ctx, refusalsTime)
	defer cancel()
	look := time.NewTicker(refusalsLook)
	defer look.Stop()
	for {
		list, waiting := refusalsIn(s.mesh.View.Load(), targets, s.port)
		if !waiting {
			return list
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return list
		}
	}
}

// refusalsIn says which targets refuse our passwords, and whether others are yet to answer.
func refusalsIn(v *peer.View, targets []string, port uint16) (list []string, waiting bool) {
	if len(targets) == 0 {
		targets = v.Targets
	}
	for _, target := range targets {
		attempts := attemptsAt(v, target, port)
		if at := slices.IndexFunc(attempts, func(c peer.ConnView) bool { return c.Refused != "" && c.State == peer.StateFailed }); at >= 0 {
			list = append(list, target+" "+refusalText(attempts[at].Refused)+". This host runs, and keeps trying")
		} else if slices.ContainsFunc(attempts, func(c peer.ConnView) bool { return c.State != peer.StateFailed }) {
			waiting = true
		}
	}
	return list, waiting
}

// refusalText is what a refusal means to the user of this host, and what to do.
func refusalText(reason string) string {
	switch {
	case strings.Contains(reason, control.ErrPeerHasPassword.Error()):
		return "has a password and this host has none: 'weave invite' there prints the command for this one, or 'weave stop' and launch it with the same"
	case strings.Contains(reason, control.ErrPeerHasNoPassword.Error()):
		return "was launched without a password and this host with one: launch both with the same, or both without"
	}
	return "does not accept this host's password: 'weave password add' the right one here, or this one there"
}

// RefusedLog keeps a host that tries again and again with a wrong password from filling the log.
type RefusedLog map[netip.Addr]time.Time

// worth tells whether a refusal of a host is to be logged.
func (l RefusedLog) worth(host netip.Addr, now time.Time) bool {
	if last, ok := l[host]; ok && now.Sub(last) < refusedAgain {
		return false
	}
	if len(l) >= refusedHosts {
		clear(l)
	}
	l[host] = now
	return true
}
