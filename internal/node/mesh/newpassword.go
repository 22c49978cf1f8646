package mesh

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"weave.example/weave/internal/node/paths"
	"weave.example/weave/internal/node/queue"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/peer"
)

// A running network can be given its first password. The host where it is set accepts peers both with and without it, and sends it to its
// neighbours, which do the same. Once a host sees that all reachable peers accept the password, it requires it. The exception is hosts that
// were away: they are recognised by their keys and sent the password when they return. Two partitions that each got a password exchange
// them in the same way.

// Values of keyLearnt: how a host that was launched without a password got its passwords.
const (
	learntByAll   = "all"   // the running network was given one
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

// gift holds the passwords that a peer sent, or that the operator of this host set.
type gift struct {
	from peer.Name
	list []peer.Secret
}

// shared reports whether hosts send each other their passwords. They stop once an operator retires one.
func (s *Secrets) shared() bool { return s.guests != nil || !paths.Sealed(s.list) }

// introduce gives the network its first password. The caller holds s.mu.
func (s *Secrets) introduce(ctx context.Context, first peer.Secret) error {
	return s.learn(ctx, gift{from: s.mesh.View.Load().Self.Name, list: []peer.Secret{first}})
}

// learn adds passwords to the accepted ones and spreads them. An open network stays open for now. The caller holds s.mu.
func (s *Secrets) learn(ctx context.Context, news gift) error {
	refused := append(storedSecrets(s.mesh.Store, keyClientSecrets), *s.retired.Load()...)
	next := peer.AddSpellings(realSecrets(s.list), except(news.list, refused))
	if len(next) == len(realSecrets(s.list)) {
		return nil
	}
	if !paths.Sealed(s.list) {
		next = append(next, peer.NoPassword)
	}
	saves := append(s.moveOn(news.from), store.Save{Key: keyLearnt, Value: []byte(learntByAll)})
	if err := s.change(ctx, next, saves...); err != nil {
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
func (s *Secrets) received(from peer.Name, data []byte) {
	list, err := peer.UnmarshalSecrets(data)
	if err != nil || len(list) == 0 || slices.Contains(list, peer.NoPassword) {
		return
	}
	queue.Offer(s.got, gift{from, list}) // if this drops them, the peer resends
}

// Run learns and spreads new and retired passwords until ctx ends.
func (s *Secrets) Run(ctx context.Context) error {
	sent := map[peer.Name]resend{}
	var retired []peer.Secret // not stored yet
	informed := map[peer.ConnID]peer.SecretID{}
	again := time.NewTimer(0)
	defer again.Stop()
	for {
		var news gift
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
		s.noteArrivals()
		err := s.retireAll(ctx, retired)
		if err == nil {
			retired, err = nil, s.inform(ctx, informed)
		}
		if err == nil && len(news.list) > 0 && s.shared() {
			err = s.learn(ctx, news)
		}
		if err == nil {
			err = s.spread(ctx, sent)
		}
		s.mu.Unlock()
		if ctx.Err() == nil {
			failure.Note(s.log, err, "cannot adopt or pass on the network's new password")
		}
		wait := resendMax
		for _, t := range sent {
			wait = min(wait, time.Until(t.at.Add(t.wait)))
		}
		switch {
		case err != nil:
			again.Reset(resendMin)
		case len(sent) > 0:
			again.Reset(max(wait, 0))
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
	if paths.Sealed(s.list) || slices.ContainsFunc(v.Peers, lack) {
		return nil
	}
	saved := savedMesh(s.mesh.Store, meshPrefix, slog.New(slog.DiscardHandler)) // unreadable entries were logged at start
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
