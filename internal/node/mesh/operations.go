package mesh

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/peer"
)

// resolveTimeout limits the lookup of all names of one request.
const resolveTimeout = 10 * time.Second

// Operations returns the operations on peers, passwords and invitations.
func (s *Secrets) Operations() []api.Handler {
	return []api.Handler{
		api.Connect.By(s.connect),
		api.Action(api.Forget, func(ctx context.Context, q api.Targets) error {
			return s.mesh.Submit(ctx, peer.Forget{Targets: q.Peers})
		}),
		api.Expel.By(s.mesh.Expel),
		api.Admit.By(s.mesh.Admit),
		api.Invite.By(func(ctx context.Context, q api.InviteRequest) (string, error) {
			return s.Invite(ctx, q.Addresses, time.Duration(q.For))
		}),
		api.Action(api.CancelInvitations, func(context.Context, api.None) error { return s.CancelInvitations() }),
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
	if len(good) == 0 && (bad != nil || !q.Replace) {
		return nil, bad
	}
	if err := s.mesh.Submit(ctx, peer.Rejoin{}); err != nil {
		return nil, err
	}
	if err := s.mesh.Apply(ctx, peer.Connect{Targets: good, Replace: q.Replace}); err != nil {
		return nil, err
	}
	if len(good) > 0 {
		warnings = s.TargetWarnings(ctx, good)
	}
	return warnings, bad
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
