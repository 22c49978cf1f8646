package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/peer"
)

const (
	maxInvitations = 32 // unused ones
	// maxStored also counts those whose guests have not arrived. An invited host's handshake tries each.
	maxStored        = 256
	invitationExpiry = 24 * time.Hour

	// joinTime is how long a guest may take from its grant to its arrival.
	joinTime = 12 * time.Second
	// spreadTime is how long the news of an arrival may take to reach all hosts.
	spreadTime = time.Second
)

// invitation is the stored form of an open invitation, which admits hosts that do not know the password.
type invitation struct {
	PSK     [32]byte
	Until   time.Time
	Many    bool      // valid for any number of hosts
	Guest   *[32]byte // the key of the host that used it, which may retry if our answer was lost or its join has failed
	Arrived bool      `json:",omitempty"` // the guest has been a member, so the invitation may be dropped
	Pairs   bool      `json:",omitempty"` // the other host has made it, and comes as by `weave connect`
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
	if err := s.ensurePassword(ctx); err != nil {
		return "", err
	}
	return made.String(), s.addInvitation(invitation{PSK: made.PSK(), Until: time.Now().Add(cmp.Or(many, invitationExpiry)), Many: many > 0})
}

func (s *Secrets) addInvitation(next invitation) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.checkMember(); err != nil {
		return err
	}
	open, err := roomToInvite(s.invitations, time.Now())
	if err != nil {
		return err
	}
	return s.keepInvitations(append(open, next))
}

// roomToInvite returns the invitations to keep beside a new one. Spent ones stay in a short list, to explain why they admit no other host.
func roomToInvite(all []invitation, now time.Time) ([]invitation, error) {
	var kept []invitation
	unused := 0
	for _, i := range all {
		if now.After(i.Until) || i.Arrived && len(all) >= maxInvitations {
			continue
		}
		kept = append(kept, i)
		if i.Guest == nil {
			unused++
		}
	}
	if unused >= maxInvitations || len(kept) >= maxStored {
		return nil, api.Invalid(fmt.Sprintf("%d invitations are open, which is the limit: 'weave invite --cancel' withdraws them", len(kept)))
	}
	return kept, nil
}

// checkMember returns an error if this host's guests would form a second network with it. The caller holds s.mu.
func (s *Secrets) checkMember() error {
	switch {
	case s.mesh.View.Load().Refused:
		return api.Invalid("this host was removed from the network, so it cannot invite: run 'weave invite' on another host, or 'weave leave' here")
	case len(s.list) > 0 && len(except(s.list, *s.retired.Load())) == 0:
		return api.Invalid(textMissedRotation)
	}
	return nil
}

// noteArrivals records the guests that have become members. The caller holds s.mu.
func (s *Secrets) noteArrivals() {
	v := s.mesh.View.Load()
	arrived := func(key [32]byte) bool {
		return slices.ContainsFunc(v.Peers, func(p *peer.PeerView) bool { return p.X25519 == key && !p.Visitor() && !p.Newcomer() })
	}
	for key, until := range s.rotation.joining {
		switch left := time.Until(until); {
		case left <= 0, slices.Contains(v.Expelled, key):
			delete(s.rotation.joining, key)
		case left > spreadTime && arrived(key):
			s.rotation.joining[key] = time.Now().Add(spreadTime)
		}
	}
	next := slices.Clone(s.invitations)
	for at, i := range next {
		next[at].Arrived = i.Arrived || i.Guest != nil && arrived(*i.Guest)
	}
	if !slices.Equal(next, s.invitations) {
		_ = s.keepInvitations(next) // the next view tries again
	}
}

// AwaitGuests waits until the hosts that were just granted the password are known to the network, or their time is up.
func (s *Secrets) AwaitGuests(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, joinTime)
	defer cancel()
	wait.Until(ctx, refusalsLook, func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.noteArrivals()
		return len(s.rotation.joining) == 0
	})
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
	return nil
}

// invitationKeys returns the keys with which a host may ask for the passwords.
func (s *Secrets) invitationKeys() [][32]byte {
	psks := homeKeys(s.host.Cfg.Project)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, i := range s.invitations {
		psks = append(psks, i.PSK)
	}
	return psks
}

func (s *Secrets) recallInvitations() {
	s.mesh.Transport.SetInvitations(s.invitationKeys)
	value, ok := s.mesh.Store.Get(keyInvitations)
	if !ok {
		return
	}
	if err := json.Unmarshal(value, &s.invitations); err != nil {
		s.log.Warn("cannot read the saved invitations; they are no longer valid", "err", err)
	}
}

// Credentials are a byte of these flags, and then the passwords.
const (
	grantShared      = 1 << 0 // hosts share their passwords with each other, see newpassword.go
	grantProvisional = 1 << 1 // the sender would take other credentials instead, see pairing.go
)

// credentials returns this host's credentials. The caller holds s.mu.
func (s *Secrets) credentials() []byte {
	var flags byte
	if s.shared() {
		flags |= grantShared
	}
	if s.yields() {
		flags |= grantProvisional
	}
	return append([]byte{flags}, peer.MarshalSecrets(realSecrets(s.list))...)
}

// parseCredentials returns the passwords in credentials that are not empty, and whether hosts share them.
func parseCredentials(grant []byte) (list []peer.Secret, shared bool, _ error) {
	list, err := peer.UnmarshalSecrets(grant[1:])
	if err != nil || len(list) == 0 || slices.Contains(list, peer.NoPassword) {
		return nil, false, errors.Join(errors.New("the other host has no password to give"), err)
	}
	return list, grant[0]&grantShared != 0, nil
}

// Grant returns the credentials for a host that presents a valid invitation, or nil. joins reports whether that host will take this one's
// state in any case, as with `weave join`.
func (s *Secrets) Grant(psk, static [32]byte) (credentials []byte, joins bool) {
	atHome := slices.Contains(homeKeys(s.host.Cfg.Project), psk)
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.Contains(s.mesh.View.Load().Expelled, static) {
		return nil, false
	}
	if err := s.checkMember(); err != nil {
		s.log.Warn("cannot admit an invited host", "err", err)
		return nil, false
	}
	if atHome {
		return s.credentials(), false
	}
	next := slices.Clone(s.invitations)
	at := slices.IndexFunc(next, func(i invitation) bool { return i.PSK == psk })
	if at < 0 || time.Now().After(next[at].Until) || next[at].Guest != nil && *next[at].Guest != static {
		return nil, false
	}
	if !next[at].Many {
		next[at].Arrived = false
		next[at].Guest = &static
		if err := s.keepInvitations(next); err != nil {
			s.log.Warn("cannot save the use of an invitation; refusing the invited host", "err", err)
			return nil, false
		}
	}
	s.log.Info("a host was let in by an invitation", "key", hex.EncodeToString(static[:]))
	if next[at].Pairs {
		return s.credentials(), false
	}
	if s.rotation.joining == nil {
		s.rotation.joining = map[[32]byte]time.Time{}
	}
	s.rotation.joining[static] = time.Now().Add(joinTime)
	s.mesh.Store.Keep(s.confirm()...)
	return s.credentials(), true
}
