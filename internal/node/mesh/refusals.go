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
	refusalsLook = 20 * time.Millisecond // between two polls of the published view
	refusedAgain = 10 * time.Minute      // between log lines about the same refused host
	refusedHosts = 256                   // hosts tracked for refusedAgain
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

// refusalsIn returns a warning for each target that refuses our passwords, and reports whether other targets have yet to answer.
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

// refusalText explains a refusal to the user and says what to do.
func refusalText(reason string) string {
	switch {
	case strings.Contains(reason, control.ErrPeerHasPassword.Error()):
		return "has a password and this host has none: 'weave invite' there prints the command for this one, or 'weave stop' and launch it with the same"
	case strings.Contains(reason, control.ErrPeerHasNoPassword.Error()):
		return "was launched without a password and this host with one: launch both with the same, or both without"
	}
	return "does not accept this host's password: 'weave password add' the right one here, or this one there"
}

// RefusedLog keeps a host that retries with a wrong password from filling the log.
type RefusedLog map[netip.Addr]time.Time

// shouldLog reports whether a refusal of the host should be logged now.
func (l RefusedLog) shouldLog(host netip.Addr, now time.Time) bool {
	if last, ok := l[host]; ok && now.Sub(last) < refusedAgain {
		return false
	}
	if len(l) >= refusedHosts {
		clear(l)
	}
	l[host] = now
	return true
}
