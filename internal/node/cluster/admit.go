package cluster

import (
	"context"
	"crypto/rand"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/peer"
)

// The user carries a word from `weave connect` to `weave admit`: MAKER-DAEMON-SECRET. The first two parts only catch mistakes. MAKER says
// whether the maker would give its password up. DAEMON says which of a machine's daemons is meant: without a port, the one like the maker.
const (
	makerYields = "host"
	makerKeeps  = "network"
	anyDaemon   = "any" // the target has a port
)

// admitTime is how long admit waits for the other host, which dials every few seconds.
const admitTime = 12 * time.Second

// daemonKind returns what tells this daemon from the others that its user can reach on this machine.
func (s *Secrets) daemonKind() string {
	switch cfg := s.host.Cfg; {
	case cfg.Project != "":
		return fmt.Sprintf("%04x", uint16(crc32.ChecksumIEEE([]byte(cfg.Project))))
	case cfg.Rootless:
		return "user"
	}
	return "root"
}

// pairings implements api.GetPairings.
func (s *Secrets) pairings(_ context.Context, q api.Targets) (all []api.Pairing, err error) {
	s.pairing.round.Lock()
	defer s.pairing.round.Unlock()
	v := s.mesh.View.Load()
	for _, target := range q.Peers {
		one := api.Pairing{Target: target}
		switch state := s.pairing.of(target); {
		case !slices.Contains(v.Targets, target):
			continue
		case len(attemptsAt(v, target, s.port)) == 0:
			one.Connected = len(v.Neighbours) > 0
		case state.refused && !state.conflict:
			if one.Secret, err = s.offerTo(target, state); err != nil {
				return nil, err
			}
		}
		all = append(all, one)
	}
	return all, nil
}

// offerTo makes or prolongs the offer to a target, and returns its word.
func (s *Secrets) offerTo(target string, state pairState) (word string, err error) {
	if time.Now().After(state.until) {
		if state.offer, err = peer.NewInvitation(rand.Reader, nil); err != nil {
			return "", err
		}
	}
	state.until = time.Now().Add(invitationExpiry)
	s.pairing.set(target, state)
	maker := makerKeeps
	if s.yields() {
		maker = makerYields
	}
	daemon := anyDaemon
	if isPortless(target) {
		daemon = s.daemonKind()
	}
	return maker + "-" + daemon + "-" + state.offer.Secret, nil
}

// admit implements api.AdmitSecret.
func (s *Secrets) admit(ctx context.Context, q api.AdmitRequest) error {
	maker, rest, _ := strings.Cut(strings.ToLower(q.Secret), "-")
	daemon, secret, _ := strings.Cut(rest, "-")
	switch {
	case !peer.IsInvitationSecret(secret):
		return api.Invalid("this is not a whole secret: 'weave connect', on the other host, prints the command again")
	case daemon != anyDaemon && daemon != s.daemonKind():
		return api.Invalid(fmt.Sprintf("this secret is for another daemon here: use sudo and WEAVE_STATE_DIR as on the other host. "+
			"To pair with this daemon, add :%d to the name in 'weave connect' there", s.port))
	case !s.mesh.Sessions.Sealed():
		return api.Invalid("this host has no password to pair with: 'weave invite' gives it one, and prints the command for the other host")
	case q.Wait && maker == makerKeeps && !s.yields():
		return api.Invalid("the other host " + textConflict)
	}
	added := invitation{PSK: peer.Invitation{Secret: secret}.PSK(), Until: time.Now().Add(invitationExpiry), Pairs: true}
	if err := s.addInvitation(added); err != nil {
		return err
	}
	s.mesh.endProbation()
	ctx, cancel := context.WithTimeout(ctx, admitTime)
	defer cancel()
	if q.Wait && !wait.Until(ctx, refusalsLook, func() bool { return !s.isUnused(added) }) {
		return api.Invalid("no host has used this secret yet. Is it typed correctly, and is this the host that 'weave connect' named? " +
			"That command says whether it has connected, or prints the secret again")
	}
	return nil
}

func (s *Secrets) isUnused(i invitation) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.invitations, i)
}
