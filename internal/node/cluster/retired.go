package cluster

import (
	"context"
	"maps"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
)

// A rotation retires passwords for the whole network, and for good. Each host stores their list and sends it to its
// neighbours, so that it reaches those that join or return later. It holds the keys, because those in clients' files are
// derived from them.
//
// `weave password retire` withdraws a password on one host. That host remembers it only to point out who still accepts it.

// RotationTime limits a rotation. A host takes part in no other during that time, or each could retire the other's password.
const RotationTime = 30 * time.Second

// rotation is a host's promise to the one that leads a rotation.
type rotation struct {
	leader peer.Name
	began  time.Time

	joining map[[32]byte]time.Time // until when a rotation waits for each guest
}

// excludes reports whether the promise is to another leader, and still holds.
func (r rotation) excludes(leader peer.Name) bool {
	return r.leader != leader && time.Since(r.began) < 2*RotationTime
}

const textGivenRetired = "the given password was retired by 'weave password rotate', so this host uses the network's new one. Leave the old one out"

const textMissedRotation = "this host has missed a rotation of the password: 'weave invite' on another host prints the command that brings it back"

var errRetired = api.Invalid("that password was retired by 'weave password rotate', and stays so: choose another")

// CheckRotation returns an error unless a rotation to next can begin here.
func (s *Secrets) CheckRotation(next peer.Secret) error {
	switch {
	case s.host.Cfg.KeepPasswords:
		return api.Invalid("the password comes from a Secret of Kubernetes: change it there")
	case !s.mesh.Sessions.Sealed():
		return api.Invalid("the network has no password yet: 'weave invite' gives it one")
	case slices.Contains(*s.retired.Load(), next), next == peer.NoPassword:
		return errRetired
	}
	return nil
}

// BeginRotation accepts next, and returns the other accepted passwords. It closes the ways by which former members could get next: open
// invitations, and the sharing of a network's first password.
func (s *Secrets) BeginRotation(ctx context.Context, leader peer.Name, next peer.Secret) ([]peer.Secret, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.CheckRotation(next); err != nil {
		return nil, err
	}
	if s.rotation.excludes(leader) {
		return nil, api.Invalid("another host is rotating the password: try again in a minute")
	}
	only := []peer.Secret{next}
	old := except(s.list, only)
	list, err := peer.AddSecret(except(old, s.surplus(next)), next)
	if err != nil {
		return nil, api.Invalid(err.Error())
	}
	if err := s.keepInvitations(nil); err != nil {
		return nil, err
	}
	s.guests = nil
	s.rotation.leader = leader
	s.rotation.began = time.Now()
	return old, s.change(ctx, list, saveLearnt, saveWithdrawn(except(storedSecrets(s.mesh.Store, keyWithdrawn), only)))
}

// surplus returns the password, if any, that this host must drop to take next. It is the latest that no reachable host needs, since failed
// rotations leave theirs at the end. The caller holds s.mu.
func (s *Secrets) surplus(next peer.Secret) []peer.Secret {
	if len(s.list) < peer.MaxSecrets || slices.Contains(s.list, next) {
		return nil
	}
	for at := len(s.list) - 1; at > 0; at-- {
		one := []peer.Secret{s.list[at]}
		if len(s.strangers(except(s.list, one))) == len(s.strangers(s.list)) {
			return one
		}
	}
	return nil
}

// saveLearnt keeps the stored passwords for a launch without any, because the operator may not know them.
var saveLearnt = store.Save{Key: keyLearnt, Value: []byte(learntByGuest)}

// EndRotation retires passwords on all hosts.
func (s *Secrets) EndRotation(ctx context.Context, old []peer.Secret) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.retireEverywhere(ctx, old)
}

// retireEverywhere implements EndRotation. The caller holds s.mu.
func (s *Secrets) retireEverywhere(ctx context.Context, old []peer.Secret) error {
	if err := s.retireAll(ctx, old); err != nil {
		return err
	}
	// The broadcast reaches all hosts at once, and inform covers those that miss it.
	return s.mesh.Submit(ctx, peer.SendMessage{Channel: peer.ChannelRetired, Data: peer.MarshalSecrets(*s.retired.Load())})
}

// receivedRetired queues the retired passwords that a peer sent.
func (s *Secrets) receivedRetired(_ peer.Name, data []byte) {
	if news := except(secretsIn(data), *s.retired.Load()); len(news) > 0 {
		queue.Offer(s.told, news) // if this drops them, the queue has them from other neighbours
	}
}

// retireAll adds to the retired passwords, and stops accepting them. A host that has no other keeps them, or it would be open. The caller
// holds s.mu.
func (s *Secrets) retireAll(ctx context.Context, list []peer.Secret) error {
	had := *s.retired.Load()
	all := addRetired(had, list, func(one peer.Secret) bool {
		return slices.Contains(s.list, one) || len(accepting(s.mesh.View.Load(), []peer.Secret{one})) > 0
	})
	next := except(s.list, all)
	if len(next) == 0 {
		next = s.list
	}
	if slices.Equal(all, had) && len(next) == len(s.list) || !dataplane.Sealed(s.list) {
		return nil
	}
	saves := []store.Save{{Key: keyRetired, Value: peer.MarshalSecrets(all)}, saveLearnt}
	s.guests = nil
	if len(next) < len(s.list) {
		s.log.Info("a rotation has retired passwords", "accepted", len(next), "before", len(s.list))
		s.rotation.began = time.Time{}
		if err := s.keepInvitations(nil); err != nil { // this host may have missed the beginning
			return err
		}
	}
	s.retired.Store(&all) // first, so that clients never lack their key
	err := s.change(ctx, next, saves...)
	if err != nil {
		s.retired.Store(&had)
	}
	return err
}

// addRetired returns the retired passwords with more appended. A full list takes only those in use, or hosts would pass the dropped ones
// around for ever. It keeps its older half, which password files and clients are likeliest to have.
func addRetired(all, more []peer.Secret, inUse func(peer.Secret) bool) []peer.Secret {
	const half = peer.MaxRetired / 2
	all = slices.Clip(all)
	for _, one := range more {
		switch {
		case slices.Contains(all, one):
		case len(all) < peer.MaxRetired:
			all = append(all, one)
		case inUse(one):
			all = slices.Concat(all[:half], all[half+1:], []peer.Secret{one})
		}
	}
	return all
}

// inform sends the retired passwords to the neighbours that lack some. sent holds the last that each connection has had. The caller holds s.mu.
func (s *Secrets) inform(ctx context.Context, sent map[peer.ConnID]peer.SecretID) error {
	retired, before := *s.retired.Load(), maps.Clone(sent)
	if len(retired) == 0 || !dataplane.Sealed(s.list) {
		return nil
	}
	clear(sent)
	for _, n := range s.mesh.View.Load().Neighbours {
		sent[n.Conn] = retired[len(retired)-1].ID
		if before[n.Conn] == sent[n.Conn] {
			continue
		}
		if err := s.mesh.Submit(ctx, peer.SendMessage{Channel: peer.ChannelRetired, To: n.Name, Data: peer.MarshalSecrets(retired)}); err != nil {
			return err
		}
	}
	return nil
}

// saveWithdrawn returns the change that stores the latest of the withdrawn passwords.
func saveWithdrawn(list []peer.Secret) store.Save {
	return store.Save{Key: keyWithdrawn, Value: peer.MarshalSecrets(list[max(len(list)-peer.MaxRetired, 0):])}
}

// unwanted returns the retired and the withdrawn passwords.
func (s *Secrets) unwanted() []peer.Secret {
	return append(storedSecrets(s.mesh.Store, keyWithdrawn), *s.retired.Load()...)
}

// accepting returns the sorted nicknames of the other hosts that accept one of the passwords. v may be nil.
func accepting(v *peer.View, list []peer.Secret) (names []string) {
	if v == nil {
		return nil
	}
	ids := peer.IDsOf(list)
	for _, p := range v.Peers {
		if p.Name != v.Self.Name && slices.ContainsFunc(p.Secrets, func(id peer.SecretID) bool { return slices.Contains(ids, id) }) {
			names = append(names, p.Nickname)
		}
	}
	slices.Sort(names)
	return names
}

// Lax returns the nicknames of the other hosts that accept an unwanted password.
func (s *Secrets) Lax() []string { return accepting(s.mesh.View.Load(), s.unwanted()) }

// retiredWarnings names the hosts that accept an unwanted password.
func (s *Secrets) retiredWarnings() (all []string) {
	v, retired, withdrawn := s.mesh.View.Load(), *s.retired.Load(), storedSecrets(s.mesh.Store, keyWithdrawn)
	switch own := s.mesh.Sessions.Secrets(); {
	case overlap(own, retired):
		all = append(all, textMissedRotation)
	case overlap(own, withdrawn):
		all = append(all, "this host accepts a password again that was retired here: take it out of the options of launch, and 'weave password retire' it")
	}
	names := accepting(v, slices.Concat(withdrawn, retired))
	if len(names) > 0 {
		all = append(all, "a retired password still admits hosts at "+api.Listed(names)+": 'weave password list' shows it, and 'weave password retire' there ends that")
	}
	return all
}
