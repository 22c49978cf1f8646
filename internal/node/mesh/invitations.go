package mesh

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/peer"
)

const (
	maxInvitations   = 32
	invitationExpiry = 24 * time.Hour
)

// invitation is the stored form of an open invitation, which admits hosts that do not know the password.
type invitation struct {
	PSK   [32]byte
	Until time.Time
	Many  bool      // valid for any number of hosts
	Guest *[32]byte // the key of the host that used it, which may retry if our answer was lost
}

// Invite implements api.Invite.
func (s *Secrets) Invite(ctx context.Context, addresses []string, many time.Duration) (string, error) {
	if len(addresses) == 0 {
		addresses = s.host.inviting()
	}
	if len(addresses) == 0 {
		return "", api.Invalid("this host has no address that others could reach: name one, as 'weave invite ADDRESS'")
	}
	made, err := peer.NewInvitation(rand.Reader, addresses)
	if err != nil {
		return "", err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.list) == 0 {
		if err := s.introduce(ctx, peer.SecretOf(rand.Text())); err != nil {
			return "", err
		}
	}
	open := slices.DeleteFunc(slices.Clone(s.invitations), func(i invitation) bool { return time.Now().After(i.Until) })
	if len(open) >= maxInvitations {
		return "", api.Invalid(fmt.Sprintf("%d invitations are open, which is the limit: 'weave invite --cancel' withdraws them", len(open)))
	}
	next := invitation{PSK: made.PSK(), Until: time.Now().Add(cmp.Or(many, invitationExpiry)), Many: many > 0}
	return made.String(), s.keepInvitations(append(open, next))
}

// CancelInvitations implements api.CancelInvitations.
func (s *Secrets) CancelInvitations(context.Context) (warnings api.Warnings, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.ContainsFunc(s.invitations, func(i invitation) bool { return time.Now().Before(i.Until) }) {
		warnings = api.Warnings{"this host has no open invitation; to withdraw one, run the command on the host that made it"}
	}
	return warnings, s.keepInvitations(nil)
}

// keepInvitations stores and activates a new list of invitations. The caller holds s.mu.
func (s *Secrets) keepInvitations(next []invitation) error {
	value, err := json.Marshal(next)
	if err != nil {
		return err
	}
	if err := s.mesh.Store.Put(keyInvitations, value); err != nil {
		return err
	}
	s.invitations = next
	s.publishInvitations()
	return nil
}

// publishInvitations passes the keys of the invitations to the transport.
func (s *Secrets) publishInvitations() {
	var psks [][32]byte
	for _, i := range s.invitations {
		psks = append(psks, i.PSK)
	}
	s.mesh.Transport.SetInvitations(psks)
}

func (s *Secrets) recallInvitations() {
	value, ok := s.mesh.Store.Get(keyInvitations)
	if !ok {
		return
	}
	if err := json.Unmarshal(value, &s.invitations); err != nil {
		s.log.Warn("cannot read the saved invitations; they are no longer valid", "err", err)
	}
	s.publishInvitations()
}

// Grant returns the credentials for a host that presents a valid invitation, or nil. The first byte is 1 if hosts share their passwords with
// each other (see newpassword.go); the passwords follow.
func (s *Secrets) Grant(psk, static [32]byte) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := slices.Clone(s.invitations)
	at := slices.IndexFunc(next, func(i invitation) bool { return i.PSK == psk })
	if at < 0 || time.Now().After(next[at].Until) || next[at].Guest != nil && *next[at].Guest != static {
		return nil
	}
	if slices.Contains(s.mesh.View.Load().Expelled, static) {
		return nil
	}
	if !next[at].Many {
		next[at].Guest = &static
		if err := s.keepInvitations(next); err != nil {
			s.log.Warn("cannot save the use of an invitation; refusing the invited host", "err", err)
			return nil
		}
	}
	s.log.Info("a host was let in by an invitation", "key", hex.EncodeToString(static[:]))
	shared := byte(0)
	if s.shared() {
		shared = 1
	}
	return append([]byte{shared}, peer.MarshalSecrets(realSecrets(s.list))...)
}
