package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/peer"
	"weave.example/weave/peer/control"
)

// resolveTimeout limits the lookup of all names of one request.
const resolveTimeout = 10 * time.Second

// Operations returns the operations on peers, passwords and invitations.
func (s *Secrets) Operations() []api.Handler {
	return []api.Handler{
		api.Connect.By(s.connect),
		api.Forget.By(s.forget),
		api.Expel.By(s.mesh.Expel),
		api.Admit.By(s.mesh.Admit),
		api.Invite.By(func(ctx context.Context, q api.InviteRequest) (string, error) {
			defer s.mesh.endProbation() // once an open host has its password
			return s.Invite(ctx, q.Addresses, time.Duration(q.For))
		}),
		api.GetPairings.By(s.pairings),
		api.Action(api.AdmitSecret, s.admit),
		api.Query(api.CancelInvitations, s.CancelInvitations),
		api.Action(api.AddPassword, func(ctx context.Context, q api.PasswordRequest) error { return s.AddPassword(ctx, q.Password) }),
		api.RetirePassword.By(s.retire),
		api.FollowPasswords.By(func(ctx context.Context, q api.PasswordFile) ([]string, error) {
			return s.FollowPasswords(ctx, q.Lines, q.Only)
		}),
		api.Value(api.ListPasswords, s.Passwords),
	}
}

// OnRetire subscribes to the retirement of passwords. f returns warnings for the user. OnRetire must be called before Run.
func (s *Secrets) OnRetire(f func() []string) { s.onRetire = append(s.onRetire, f) }

func (s *Secrets) retire(ctx context.Context, q api.PasswordRequest) (api.Warnings, error) {
	warnings, err := s.RetirePassword(ctx, q.Password)
	if err != nil {
		return nil, err
	}
	for _, f := range s.onRetire {
		warnings = append(warnings, f()...)
	}
	return warnings, nil
}

// connect implements api.Connect.
func (s *Secrets) connect(ctx context.Context, q api.Targets) (warnings api.Warnings, _ error) {
	good, bad := checkTargets(ctx, net.DefaultResolver, q.Peers)
	for _, target := range slices.Clone(good) {
		if s.isSelf(ctx, target) {
			good = slices.DeleteFunc(good, func(t string) bool { return t == target })
			warnings = append(warnings, fmt.Sprintf("%s is this host itself: 'weave connect %[1]s' belongs on the other host", target))
		}
	}
	if len(good) == 0 && (bad != nil || !q.Replace) {
		return warnings, bad
	}
	for _, target := range good {
		other := TargetAt(s.mesh.View.Load(), target)
		if at := s.mesh.Transport.AddressOf(target); at != target && other != target && !q.Replace { // both would be one attempt
			return nil, api.Invalid(fmt.Sprintf("the target %s leads to %s. Run 'weave forget %[1]s' first, and name each port", other, at))
		}
	}
	if err := s.mesh.Submit(ctx, peer.Rejoin{}); err != nil {
		return nil, err
	}
	for _, target := range good {
		for _, address := range addressesOf(target, s.port) {
			s.mesh.Transport.Redirect(address, address) // the search begins anew
		}
	}
	before := s.mesh.View.Load().Targets
	if err := s.mesh.Apply(ctx, peer.Connect{Targets: good, Replace: q.Replace}); err != nil {
		return nil, err
	}
	if len(good) > 0 {
		warnings = append(warnings, s.mesh.AfterEntry(ctx, func() []string { return s.TargetWarnings(ctx, good) })...)
	}
	// The user may not expect to lose the old list if the new one is empty or lacks some of what was typed.
	dropped := slices.DeleteFunc(slices.Clone(before), func(t string) bool { return slices.Contains(good, t) })
	if q.Replace && len(dropped) > 0 && (len(good) == 0 || bad != nil) {
		warnings = append(warnings, "--replace has removed these targets: "+strings.Join(dropped, " "))
	}
	return warnings, bad
}

// isSelf reports whether a valid target has only this host's addresses, and no port but this daemon's.
func (s *Secrets) isSelf(ctx context.Context, target string) bool {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	host, port, _ := control.ParseTarget(target, s.port)
	found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	return err == nil && port == s.port && !slices.ContainsFunc(found, func(a netip.Addr) bool {
		looped := a.IsLoopback() && !s.host.Cfg.Host.IsLoopback() // daemons at different loopback addresses can share a port
		return !looped && !slices.Contains(s.mesh.View.Load().Self.Addresses, netip.AddrPortFrom(a.Unmap(), port).String())
	})
}

// forget implements api.Forget.
func (s *Secrets) forget(ctx context.Context, q api.Targets) (api.Warnings, error) {
	warnings := forgetWarnings(s.mesh.View.Load(), q.Peers)
	return warnings, s.mesh.Apply(ctx, peer.Forget{Targets: q.Peers})
}

// forgetWarnings explains each text that removes no target, if a target spells its host differently, or if it names nothing in the view.
func forgetWarnings(v *peer.View, texts []string) (warnings api.Warnings) {
	for _, text := range texts {
		if slices.Contains(v.Targets, text) {
			continue
		}
		host, port, err := api.ParseTarget(text)
		sameAddress := func(address string) bool {
			h, p, _ := api.ParseTarget(address)
			return err == nil && strings.EqualFold(h, host) && (p == port || p == "" || port == "")
		}
		named := func(nickname string) bool { return nickname != "" && (nickname == text || nickname == host) }
		stays := slices.IndexFunc(v.Targets, func(t string) bool { return sameAddress(t) && !slices.Contains(texts, t) })
		switch {
		case stays >= 0:
			warnings = append(warnings, fmt.Sprintf("%s stays a target, because it is not spelled %s: run 'weave forget %[1]s'", v.Targets[stays], text))
		case slices.ContainsFunc(v.Connections, func(c peer.ConnView) bool { return sameAddress(c.Address) || named(c.Nickname) }):
		case slices.ContainsFunc(v.Peers, func(p *peer.PeerView) bool { return p.Name != v.Self.Name && named(p.Nickname) }):
		case slices.ContainsFunc(v.Peers, func(p *peer.PeerView) bool { return p.Name != v.Self.Name && p.Name.String() == text }):
		case slices.ContainsFunc(v.Absent, func(c peer.Contact) bool { return named(c.Nickname) || c.Name.String() == text }):
		case slices.ContainsFunc(slices.Collect(maps.Values(v.Lost)), sameAddress):
		default:
			warnings = append(warnings, text+" is neither a target nor a known peer; 'weave status targets' and 'weave status connections' list them")
		}
	}
	return warnings
}

// checkTargets returns the targets that are valid and resolve, and an error with a line for each other one. It resolves them concurrently,
// so that a slow name server delays the request only once.
func checkTargets(ctx context.Context, resolver api.Resolver, targets []string) (good []string, bad error) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	errs := make([]error, len(targets))
	var lookups sync.WaitGroup
	for i, target := range targets {
		lookups.Go(func() { errs[i] = api.CheckTarget(ctx, resolver, target) })
	}
	lookups.Wait()
	for i, target := range targets {
		if errs[i] == nil {
			good = append(good, target)
		}
	}
	if err := errors.Join(errs...); err != nil {
		return good, api.Invalid(err.Error())
	}
	return good, nil
}
