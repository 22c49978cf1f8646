package cluster

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"log/slog"
	"maps"
	"slices"
	"time"

	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/peer"
)

// A running network can be given its first password. The host where it is set accepts peers both with and without it, and sends it to its
// neighbours, which do the same. Once a host sees that all reachable peers accept the password, it requires it. The exception is hosts that
// were away: they are recognised by their keys and sent the password when they return. Two partitions that each got a password exchange
// them in the same way.
//
// A host that makes a password at its first launch is in the state that follows. Until it has a peer, that password is provisional: the host
// gives it up for another host's (see pairing.go).

// Values of keyLearnt: how a host that was launched without a password got its passwords.
const (
	learntByNone  = "none"  // it is provisional
	learntByAll   = "all"   // the network has made one, or was given one while it ran
	learntByGuest = "guest" // by an invitation, or they were changed since
)

// A password is resent to a neighbour that does not accept it, with exponential back-off. A neighbour that retired it never will.
const (
	resendMin = 2 * time.Second
	resendMax = 10 * time.Minute
)

// resend records when a neighbour was last sent the passwords, and how long to wait before the next time.
type resend struct {
	at   time.Time
	wait time.Duration
}

// saveShared is the change that makes the hosts share their passwords.
var saveShared = store.Save{Key: keyLearnt, Value: []byte(learntByAll)}

// newSecret returns a password that nobody has to see. It is random, and so needs no key stretching.
func newSecret() peer.Secret { return peer.SecretFrom(sha256.Sum256([]byte(rand.Text()))) }

// isProvisional reports whether no other host and no user relies on the stored password yet.
func isProvisional(st *store.Store) bool {
	mark, _ := st.Get(keyLearnt)
	return string(mark) == learntByNone
}

// confirm returns the change that makes a provisional password the network's.
func (s *Secrets) confirm() []store.Save {
	if !isProvisional(s.mesh.Store) {
		return nil
	}
	return []store.Save{saveShared}
}

// closingTurn is the time between the turns of two hosts to make an open network's password. A password spreads much faster.
const closingTurn = 2 * time.Second

// CloseNetwork gives the network a password, if this host has peers from an open run and is not open now. A host accepts only a few
// passwords, so not all may make one. They take turns in the order of their names, from the time at which they have a neighbour.
func (s *Secrets) CloseNetwork(ctx context.Context) error {
	if s.host.Cfg.Open {
		return nil
	}
	lacks := func() bool { return len(s.mesh.Sessions.Secrets()) == 0 }
	wait.Until(ctx, closingTurn/2, func() bool { return !lacks() || len(s.mesh.View.Load().Neighbours) > 0 })
	for name := range Known(s.mesh.Store, s.host.Cfg) {
		if lacks() && name.Compare(s.mesh.View.Load().Self.Name) < 0 {
			wait.Sleep(ctx, closingTurn)
		}
	}
	if ctx.Err() == nil {
		_ = failure.Try(ctx, s.log, func() error { return s.ensurePassword(ctx) }, "cannot give the network a password")
	}
	return nil
}

// ensurePassword gives the network a password if it has none.
func (s *Secrets) ensurePassword(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.list) > 0 {
		return nil
	}
	return s.learn(ctx, newSecret())
}

// shared reports whether hosts send each other their passwords. They stop once an operator retires one.
func (s *Secrets) shared() bool { return s.guests != nil || !dataplane.Sealed(s.list) }

// learn adds passwords to the accepted ones and spreads them. An open network stays open for now. The caller holds s.mu.
func (s *Secrets) learn(ctx context.Context, news ...peer.Secret) error {
	refused := append(storedSecrets(s.mesh.Store, keyClientSecrets), *s.retired.Load()...)
	next := peer.AddSpellings(realSecrets(s.list), except(news, refused))
	if len(next) == len(realSecrets(s.list)) {
		return nil
	}
	if !dataplane.Sealed(s.list) {
		next = peer.WithNone(next)
	}
	if err := s.change(ctx, next, saveShared); err != nil {
		return err
	}
	return s.spread(ctx, map[peer.Name]resend{})
}

// learntAlone returns the change that stops this host from sending its passwords to hosts without one.
func (s *Secrets) learntAlone() []store.Save {
	if _, learnt := s.mesh.Store.Get(keyLearnt); !learnt {
		return nil
	}
	return []store.Save{{Key: keyLearnt, Value: []byte(learntByGuest)}}
}

// received queues the passwords that a peer sent.
func (s *Secrets) received(_ peer.Name, data []byte) {
	list, err := peer.UnmarshalSecrets(data)
	if err != nil || len(list) == 0 || slices.Contains(list, peer.NoPassword) {
		return
	}
	queue.Offer(s.got, list) // if this drops them, the peer resends
}

// Run learns and spreads new and retired passwords until ctx ends.
func (s *Secrets) Run(ctx context.Context) error {
	sent := map[peer.Name]resend{}
	var retired []peer.Secret // not stored yet
	informed := map[peer.ConnID]peer.SecretID{}
	again := time.NewTimer(0)
	defer again.Stop()
	for {
		var news []peer.Secret
		select {
		case <-ctx.Done():
			return nil
		case news = <-s.got:
		case list := <-s.told:
			retired = append(retired, except(list, retired)...)
		case <-s.look:
		case <-again.C:
		}
		s.mu.Lock()
		if s.mesh.met.Load() {
			s.mesh.Store.Keep(s.confirm()...)
		}
		s.noteArrivals()
		err := s.retireAll(ctx, retired)
		if err == nil {
			retired, err = nil, s.inform(ctx, informed)
		}
		if err == nil && len(news) > 0 && s.shared() {
			err = s.learn(ctx, news...)
		}
		if err == nil {
			err = s.spread(ctx, sent)
		}
		s.mu.Unlock()
		if ctx.Err() == nil {
			failure.Note(s.log, err, "cannot adopt or pass on the network's new password")
		}
		pause := resendMax
		for _, t := range sent {
			pause = min(pause, time.Until(t.at.Add(t.wait)))
		}
		switch {
		case err != nil:
			again.Reset(resendMin)
		case len(sent) > 0:
			again.Reset(max(pause, 0))
		}
	}
}

// spread sends our passwords to the neighbours that lack them, and starts to require a password once all peers have them. sent holds the
// back-off of each neighbour. The caller holds s.mu.
func (s *Secrets) spread(ctx context.Context, sent map[peer.Name]resend) error {
	v, own := s.mesh.View.Load(), realSecrets(s.list)
	if len(own) == 0 || !s.shared() {
		clear(sent)
		return nil
	}
	lack := func(p *peer.PeerView) bool {
		return p.Name != v.Self.Name && slices.ContainsFunc(own, func(have peer.Secret) bool { return !slices.Contains(p.Secrets, have.ID) })
	}
	var lacking []peer.Name
	for _, n := range v.Neighbours {
		if n.Conn == 0 || !lack(n.PeerView) {
			continue
		}
		lacking = append(lacking, n.Name)
		last := sent[n.Name]
		if time.Since(last.at) < last.wait {
			continue
		}
		sent[n.Name] = resend{time.Now(), min(max(resendMin, 2*last.wait), resendMax)}
		if err := s.mesh.Submit(ctx, peer.SendMessage{Channel: peer.ChannelSecret, To: n.Name, Data: peer.MarshalSecrets(own)}); err != nil {
			return err
		}
	}
	maps.DeleteFunc(sent, func(n peer.Name, _ resend) bool { return !slices.Contains(lacking, n) })
	if dataplane.Sealed(s.list) || slices.ContainsFunc(v.Peers, lack) {
		return nil
	}
	saved := savedMesh(s.mesh.Store, slog.New(slog.DiscardHandler)) // unreadable entries were logged at start
	s.guests = keysOf(saved.Members())
	s.log.Info("the network has a password now", "peers", len(v.Peers))
	return s.change(ctx, own)
}

// keysOf returns the X25519 keys with which the pinned peers authenticate on control connections.
func keysOf(pins map[peer.Name]peer.PublicKey) map[[32]byte]bool {
	out := make(map[[32]byte]bool, len(pins))
	for _, k := range pins {
		if x, err := k.X25519(); err == nil {
			out[x] = true
		}
	}
	return out
}
