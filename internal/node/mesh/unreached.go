package mesh

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/peer"
)

// maxUnreached is how many unreachable targets get a warning of their own.
const maxUnreached = 5

// LaunchWarnings implements api.Secrets.
func (s *Secrets) LaunchWarnings(ctx context.Context) []string {
	warnings := s.Refusals(ctx, nil)
	v := s.mesh.View.Load()
	warnings = append(warnings, unreachedIn(v, s.port, s.host.Cfg.Resume)...)
	if len(v.Targets) == 0 && len(s.earlier) > 0 {
		warnings = append(warnings, earlierTargetsText(s.earlier))
	}
	if open := s.Openness(); open != "" {
		warnings = append(warnings, open)
	}
	return warnings
}

// earlierTargetsText names the targets of an earlier run to a user who launched without any.
func earlierTargetsText(targets []string) string {
	return fmt.Sprintf("this host starts without peers, but an earlier run had some: 'weave connect %s' adds them now, 'weave launch --resume' starts with them",
		strings.Join(targets, " "))
}

// unreachedIn returns warnings about the targets that have not answered. It leaves out those that refuse the password, which refusalsIn
// reports. It leaves out names without an address unless resumed is set: launch looks up the names that it is given.
func unreachedIn(v *peer.View, port uint16, resumed bool) (warnings []string) {
	var others []string
	for _, target := range v.Targets {
		reason := whyUnreached(v, target, port)
		switch {
		case reason == "" || !resumed && strings.HasPrefix(reason, "cannot resolve"):
		case len(warnings) == maxUnreached:
			others = append(others, target)
		default:
			warnings = append(warnings, fmt.Sprintf("%s cannot be reached: %s. This host runs, and keeps trying; 'weave check %[1]s' looks for the cause", target, reason))
		}
	}
	if len(others) > 0 {
		warnings = append(warnings, listed(others)+" cannot be reached either: see 'weave status connections'")
	}
	return warnings
}

// whyUnreached returns why there is no connection with a target, or "" if there is nothing to report.
func whyUnreached(v *peer.View, target string, port uint16) string {
	attempts := attemptsAt(v, target, port)
	if len(attempts) == 0 || slices.ContainsFunc(attempts, func(c peer.ConnView) bool { return c.Refused != "" }) {
		return ""
	}
	switch c := attempts[0]; {
	case c.State == peer.StateConnecting:
		return "no answer yet"
	case c.State == peer.StateFailed && c.Retry.IsZero(): // this host itself, or a peer that is reached another way
		return ""
	default:
		reason, _, _ := strings.Cut(c.Info, ", retry: ")
		return reason
	}
}

// attemptsAt returns the failed and pending attempts to dial a target, or none if it is connected. A target without a port is dialled
// at port, at the default port, or at both.
func attemptsAt(v *peer.View, target string, port uint16) (attempts []peer.ConnView) {
	for _, p := range slices.Compact([]uint16{port, peer.DefaultPort}) {
		addr, err := peer.ParseTarget(target, p)
		if err != nil {
			return nil
		}
		for _, c := range v.Connections {
			switch {
			case c.Conn == 0 && c.Address == addr:
				attempts = append(attempts, c)
			case c.Conn != 0 && (c.Address == addr || !c.Outbound && sameHost(c.Address, addr)):
				return nil
			}
		}
	}
	return attempts
}

// sameHost reports whether two addresses of the form IP:port have the same IP.
func sameHost(a, b string) bool {
	x, errX := netip.ParseAddrPort(a)
	y, errY := netip.ParseAddrPort(b)
	return errX == nil && errY == nil && x.Addr() == y.Addr()
}
