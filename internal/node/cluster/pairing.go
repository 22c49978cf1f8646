package cluster

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/peer"
)

// Pairing gives this host and a target a common password. It settles nothing else: who gives way is decided at the Door.
//
// The host that dials makes a secret, which the target accepts as an invitation. The secret gets there through the user's home (home.go), or
// through the user, who runs `weave admit` (admit.go). It authenticates both ends. The target then sends its credentials. The dialler takes them if its
// own password is provisional, and otherwise answers with its own if the target's is.
//
// Hosts that pair at the same time may connect with different passwords. They then send each other theirs, see newpassword.go.

// gatherTime is how long failed dials are collected, so that hosts with the same targets pair in the same order.
const gatherTime = 100 * time.Millisecond

const textConflict = "does not accept this host's password, and neither host can give its own up: each has peers, clients or a chosen password. " +
	"Run 'weave leave' on the one that should move, and connect again. If it has only missed a rotation, run 'weave join' with a new invitation"

// pairing is the state of this host's attempts to pair.
type pairing struct {
	merges []string      // the targets of a first launch, whose networks become one
	wake   chan struct{} // capacity 1; signals failed
	round  sync.Mutex    // held by pairWith

	mu      sync.Mutex
	failed  map[string]bool // addresses
	targets map[string]pairState
}

// pairState is what is known of a target that is not connected.
type pairState struct {
	refused  bool // a daemon there has another password
	conflict bool // it has admitted this host, but neither end yields
	offer    peer.Invitation
	until    time.Time // when offer expires
}

func (p *pairing) of(target string) pairState {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.targets[target]
}

func (p *pairing) set(target string, state pairState) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.targets[target] = state
}

func (s *Secrets) openPairing() {
	p := &s.pairing
	p.wake = make(chan struct{}, 1)
	p.failed = map[string]bool{}
	p.targets = map[string]pairState{}
	if isProvisional(s.mesh.Store) {
		p.merges = s.host.Cfg.Peers
	}
	s.mesh.failed = func(address string) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.failed[address] = true
		queue.Wake(p.wake)
	}
}

// Pair pairs with the targets whose dials fail, until ctx ends.
func (s *Secrets) Pair(ctx context.Context) error {
	p := &s.pairing
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-p.wake:
		}
		wait.Sleep(ctx, gatherTime)
		p.mu.Lock()
		failed := p.failed
		p.failed = map[string]bool{}
		p.mu.Unlock()
		targets := slices.DeleteFunc(slices.Clone(s.mesh.View.Load().Targets), func(target string) bool {
			return !slices.ContainsFunc(addressesOf(target, s.port), func(address string) bool { return failed[address] })
		})
		s.pairWith(ctx, targets, false)
	}
}

// pairWith looks for this network's daemon at some targets, or for one that pairs. It reports whether a target is dialled anew. asked
// says that the user has just named them. Otherwise a target that has led to a peer before pairs only by an offer: that peer may be
// restarting, beside a daemon of the same user for another network.
func (s *Secrets) pairWith(ctx context.Context, targets []string, asked bool) (again bool) {
	if s.host.Cfg.Open && !s.mesh.Sessions.Sealed() { // any open daemon would pass for this network's
		return false
	}
	s.pairing.round.Lock()
	defer s.pairing.round.Unlock()
	for _, found := range s.searchAll(ctx, targets) {
		if found.member == "" && s.pairAt(ctx, &found, asked) {
			s.redial(ctx, found)
			return true // the others may accept the new password
		}
		if s.redial(ctx, found) {
			again = true
		}
	}
	return again
}

// pairAt tries the secrets at the daemons that have refused this host. It reports whether one has paired, and makes that the member.
func (s *Secrets) pairAt(ctx context.Context, found *search, asked bool) bool {
	state := s.pairing.of(found.target)
	defer func() { s.pairing.set(found.target, state) }()
	state.refused = len(found.refusing) > 0 && s.mesh.Sessions.Sealed()
	state.conflict = state.conflict && state.refused && !asked
	if !state.refused || state.conflict {
		return false
	}
	try := func(psk [32]byte, merges bool) {
		for _, address := range found.refusing {
			if found.member != "" || state.conflict {
				return
			}
			paired, err := s.exchange(ctx, address, psk, merges)
			state.conflict = err == nil && !paired
			if paired {
				found.member = address
			}
		}
	}
	if time.Now().Before(state.until) {
		try(state.offer.PSK(), false)
	}
	if asked || !found.known {
		project := anyDaemon
		if isPortless(found.target) {
			project = s.host.Cfg.Project
		}
		atHome(project, func(psk [32]byte) { try(psk, slices.Contains(s.pairing.merges, found.target)) })
	}
	if found.member == "" {
		return false
	}
	s.log.Info("this host has paired with a target", "address", found.member)
	state = pairState{}
	return true
}

// exchange presents a secret at an address, and reports whether both hosts have a common password now. With merges, two networks that share
// their passwords get each other's.
func (s *Secrets) exchange(ctx context.Context, address string, psk [32]byte, merges bool) (paired bool, _ error) {
	var failure error
	_, _, err := s.mesh.Transport.Redeem(ctx, []string{address}, psk, func(grant []byte) (answer []byte) {
		s.mu.Lock()
		defer s.mu.Unlock()
		list, shared, err := parseCredentials(grant)
		switch {
		case err != nil:
			failure = err
			return nil
		case overlap(list, s.list): // another attempt was faster
		case s.yields():
			failure = s.adopt(ctx, list, shared)
		case grant[0]&grantProvisional != 0:
			answer = s.credentials()
		case merges && shared && s.shared():
			failure = s.learn(ctx, list...)
		default:
			return nil
		}
		paired = true
		return answer
	})
	err = cmp.Or(err, failure)
	return paired && err == nil, err
}

// Take implements control.Config.Take.
func (s *Secrets) Take(ctx context.Context, credentials []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	list, shared, err := parseCredentials(credentials)
	if err == nil && s.yields() {
		err = s.adopt(ctx, list, shared)
	}
	if err != nil {
		s.log.Warn("cannot take the password of a host that pairs; it tries again", "err", err)
	}
}

// yields reports whether this host would give its password up for another host's. The files of clients depend on it.
func (s *Secrets) yields() bool {
	return isProvisional(s.mesh.Store) && !s.mesh.met.Load() && !hasClients(s.mesh.Store)
}

func hasClients(st *store.Store) bool { return len(st.List(clientPrefix)) > 0 }

// adopt replaces a provisional password. Shared passwords stay provisional, because their holder may give them up too. The caller holds s.mu.
func (s *Secrets) adopt(ctx context.Context, list []peer.Secret, shared bool) error {
	meant := slices.DeleteFunc(slices.Clone(s.invitations), func(i invitation) bool { return !i.Pairs })
	if err := s.keepInvitations(meant); err != nil { // the others were not meant for that network
		return err
	}
	if shared {
		return s.change(ctx, list)
	}
	s.guests = nil
	return s.change(ctx, list, saveLearnt)
}
