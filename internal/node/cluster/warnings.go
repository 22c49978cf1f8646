package cluster

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/peer"
)

// maxUnreached is how many unreachable targets get a warning of their own.
const maxUnreached = 5

// LaunchWarnings returns the TargetWarnings, targets of an earlier run if there are none now, passwords that may be mistakes, and a network
// that strangers can join.
func (s *Secrets) LaunchWarnings(ctx context.Context) []string {
	var warnings []string
	if len(s.mesh.View.Load().Targets) == 0 && s.offer != "" {
		warnings = append(warnings, s.offer)
	}
	warnings = slices.Concat(warnings, s.startWarnings(), s.TargetWarnings(ctx, nil))
	if open, _ := s.openness(); open != "" {
		warnings = append(warnings, open)
	}
	return warnings
}

// startWarnings returns the warnings about this host's passwords at start.
func (s *Secrets) startWarnings() (all []string) {
	if s.note != "" {
		all = append(all, s.note)
	}
	return slices.Concat(all, s.retiredWarnings(), s.mesh.probation.warnings())
}

// Warnings returns the warnings about this host's passwords for `weave status`. They reveal nothing of a password.
func (s *Secrets) Warnings() (all []string) {
	if s.host.Cfg.PasswordFault != "" {
		all = append(all, s.note)
	}
	return slices.Concat(all, s.retiredWarnings(), s.mesh.probation.warnings())
}

// resumeOffer returns the warning for a launch without peers on a host that had some in an earlier run, or "".
func resumeOffer(m Memory, cfg config.Config) string {
	const alone = "this host starts without peers, but an earlier run had some: "
	switch {
	case len(m.Targets(cfg)) > 0:
	case len(m.Mesh.Targets) > 0:
		return fmt.Sprintf(alone+"'weave connect %s' adds them now, 'weave launch --resume' starts with them", strings.Join(m.Mesh.Targets, " "))
	case len(m.Mesh.Addresses) > 0 && !cfg.Resume && !m.Crashed && !cfg.NoDiscovery: // the others dialled this host
		return alone + "it waits until they connect, 'weave launch --resume' dials them"
	}
	return ""
}

// unreachedIn returns warnings about the targets that have not answered. It leaves out those that refuse the password. It leaves out
// names without an address unless resumed is set: launch looks up the names that it is given.
func unreachedIn(v *peer.View, port uint16, resumed bool) (warnings []string) {
	var others []string
	for _, target := range v.Targets {
		reason, cause := whyUnreached(v, target, port)
		switch {
		case reason == "" || !resumed && cause == peer.CauseUnresolved:
		case len(warnings) == maxUnreached:
			others = append(others, target)
		default:
			warnings = append(warnings, fmt.Sprintf("%s cannot be reached: %s. This host runs, and keeps trying; 'weave check %[1]s' looks for the cause", target, reason))
		}
	}
	if len(others) > 0 {
		warnings = append(warnings, api.Listed(others)+" cannot be reached either: see 'weave status connections'")
	}
	return warnings
}

// whyUnreached returns why there is no connection with a target, or "" if there is nothing to report.
func whyUnreached(v *peer.View, target string, port uint16) (string, peer.Cause) {
	attempts := attemptsAt(v, target, port)
	if len(attempts) == 0 || slices.ContainsFunc(attempts, func(c peer.ConnView) bool { return c.Cause.Refused() }) {
		return "", ""
	}
	switch c := attempts[0]; {
	case c.State == peer.StateConnecting:
		return "no answer yet", ""
	case c.State == peer.StateFailed && c.Retry.IsZero(): // this host itself, or a peer that is reached another way
		return "", ""
	default:
		return c.Reason, c.Cause
	}
}

// attemptsAt returns the failed and pending attempts to dial a target, or none if it is connected.
func attemptsAt(v *peer.View, target string, port uint16) (attempts []peer.ConnView) {
	for _, addr := range addressesOf(target, port) {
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

const (
	refusalsTime = 2 * time.Second       // for all targets to answer; most do at once
	refusalsLook = 20 * time.Millisecond // between two polls of the published view
	pairRounds   = 3                     // a new password is tried before a new port, and may leave other targets to pair with
	refusedAgain = 10 * time.Minute      // between log lines about the same refused host
	refusedHosts = 256                   // hosts tracked for refusedAgain
)

// TargetWarnings tries to pair with the targets whose dials fail, and returns a warning for each that does not answer or refuses this host.
// One that the user has just named, and that may admit this host, has an api.Pairing instead. nil means the targets of the launch.
func (s *Secrets) TargetWarnings(ctx context.Context, targets []string) (warnings []string) {
	named := targets != nil || !s.host.Cfg.Resume
	v := s.awaitAnswers(ctx, targets)
	wantsPassword := func(c peer.ConnView) bool { return c.Cause == peer.CauseTheirPassword }
	if targets != nil && !s.host.Cfg.Open && slices.ContainsFunc(v.Connections, wantsPassword) && s.ensurePassword(ctx) == nil { // before its turn
		v = s.awaitAnswers(ctx, targets)
	}
	for round := 0; round < pairRounds && s.pairWith(ctx, v.Targets, named); round++ {
		v = s.awaitAnswers(ctx, targets)
	}
	var others []string
	for _, target := range v.Targets {
		attempts := attemptsAt(v, target, s.port)
		refused := slices.IndexFunc(attempts, isRefused)
		switch state := s.pairing.of(target); {
		case len(attempts) == 0:
		case state.conflict:
			warnings = append(warnings, target+" "+textConflict)
		case state.refused && named:
		case refused >= 0:
			warnings = append(warnings, target+" "+RefusalText(attempts[refused].Cause, target)+". This host runs, and keeps trying")
		default:
			others = append(others, target)
		}
	}
	v.Targets = others
	return append(warnings, unreachedIn(v, s.port, s.host.Cfg.Resume)...)
}

// awaitAnswers waits up to refusalsTime until no target is being dialled. It returns a copy of the view with only those targets.
func (s *Secrets) awaitAnswers(ctx context.Context, targets []string) *peer.View {
	ctx, cancel := context.WithTimeout(ctx, refusalsTime)
	defer cancel()
	var v peer.View
	wait.Until(ctx, refusalsLook, func() bool {
		v = *s.mesh.View.Load()
		if targets != nil {
			v.Targets = targets
		}
		return !slices.ContainsFunc(v.Targets, func(target string) bool { return isAwaited(attemptsAt(&v, target, s.port)) })
	})
	return &v
}

func isRefused(c peer.ConnView) bool { return c.Cause.Refused() && c.State == peer.StateFailed }

// isAwaited reports whether the attempts at a target have no result yet.
func isAwaited(attempts []peer.ConnView) bool {
	pending := func(c peer.ConnView) bool { return c.State != peer.StateFailed }
	return !slices.ContainsFunc(attempts, isRefused) && slices.ContainsFunc(attempts, pending)
}

// RefusalText explains the refusal at an address to the user and says what to do.
func RefusalText(cause peer.Cause, address string) string {
	switch cause {
	case peer.CauseTheirPassword:
		return "has a password and this host has none: 'weave invite' there prints the command for this one"
	case peer.CauseOurPassword:
		return "has no password and this host has one: 'weave invite' there closes its network, and prints the command for this one"
	}
	return "does not accept this host's password: 'weave connect " + address + "' here says how to pair the two. " +
		"A host that has missed a rotation needs 'weave join' with a new invitation"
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

// sharedRanges are the ranges that are not routed on the internet, besides those of netip.Addr.IsPrivate.
var sharedRanges = []netip.Prefix{
	netip.MustParsePrefix("100.64.0.0/10"), // carrier-grade NAT (RFC 6598)
	netip.MustParsePrefix("198.18.0.0/15"), // benchmarking (RFC 2544)
	netip.MustParsePrefix("192.0.2.0/24"),  // documentation, like the following (RFC 5737, RFC 3849)
	netip.MustParsePrefix("198.51.100.0/24"),
	netip.MustParsePrefix("203.0.113.0/24"),
	netip.MustParsePrefix("2001:db8::/32"),
}

// isPublic reports whether an address may be reachable from the internet.
func isPublic(a netip.Addr) bool {
	return a.IsGlobalUnicast() && !a.IsPrivate() && !slices.ContainsFunc(sharedRanges, func(p netip.Prefix) bool { return p.Contains(a) })
}

// openness returns a warning if strangers can join, and reports whether this host has a public address.
func (s *Secrets) openness() (warning string, public bool) {
	if s.mesh.Sessions.Sealed() || !s.host.Cfg.Open {
		return "", false
	}
	const format = "this network has no password: anyone who reaches %v can join it. 'weave invite' closes it"
	for _, text := range s.host.Candidates() {
		if at, err := netip.ParseAddrPort(text); err == nil && isPublic(at.Addr()) {
			return fmt.Sprintf(format, at), true
		}
	}
	return fmt.Sprintf(format, fmt.Sprint("port ", s.port)), false
}
