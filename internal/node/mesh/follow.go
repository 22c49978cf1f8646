package mesh

import (
	"context"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/paths"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
)

// If the passwords are managed elsewhere, as in a Kubernetes Secret, hosts learn of a change at different times and may restart meanwhile.
// With config.Config.KeepPasswords they therefore keep accepting the old passwords until FollowPasswords is called with only set.

// FollowPasswords implements api.Secrets.
func (s *Secrets) FollowPasswords(ctx context.Context, passwords []string, only bool) (waiting []string, err error) {
	wanted, err := secretsOf(passwords)
	if err != nil {
		return nil, api.BadRequest(err.Error())
	}
	if len(wanted) == 0 {
		return nil, errBlank
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.list) == 0 {
		return []string{"the network"}, s.introduce(ctx, wanted[0])
	}
	next, more := addSpellings(slices.Clone(wanted), realSecrets(s.list)), []store.Save(nil)
	waiting = s.strangers(wanted)
	switch {
	case !paths.Sealed(s.list): // the network is getting its first password
		next, waiting = peer.WithNone(next), []string{"the network"}
	case only && len(waiting) == 0:
		next, more = wanted, s.learntAlone()
		s.guests = nil // or they would be sent the new passwords
	}
	if slices.Equal(peer.IDsOf(next), peer.IDsOf(s.list)) {
		return waiting, nil
	}
	s.log.Info("other passwords are accepted", "now", len(next), "before", len(s.list))
	return waiting, s.change(ctx, next, more...)
}

// resumeSecrets accepts the last run's passwords in addition to the given ones. If the network had none, it gets its first password, which
// is then sent to the hosts that lack it.
func resumeSecrets(st *store.Store, given, before []peer.Secret) ([]peer.Secret, error) {
	list, mark := addSpellings(slices.Clone(given), realSecrets(before)), store.Save{Key: keyLearnt}
	if len(list) > 0 && !paths.Sealed(before) {
		list, mark.Value = peer.WithNone(list), []byte(learntByAll)
	}
	return list, rememberSecrets(st, given, list, mark)
}

// rememberSecrets stores the passwords given to launch and the accepted ones.
func rememberSecrets(st *store.Store, given, accepted []peer.Secret, learnt store.Save) error {
	return st.Update([]store.Save{
		{Key: keySecrets, Value: peer.MarshalSecrets(accepted)}, {Key: keyLaunchSecrets, Value: marshalIDs(given)}, learnt,
	})
}
