package addresses

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/ipam"
)

const (
	// offerTimeout is how long dockerd may take from RequestAddress to CreateEndpoint.
	offerTimeout = time.Minute
	// undoTimeout limits a release whose caller has given up.
	undoTimeout = 5 * time.Second
)

// A pin keeps an address from being freed before a port has it.
type pin struct {
	key   string    // "" until the allocator has answered
	until time.Time // when the offer to dockerd expires; zero while a call in this daemon holds the pin
}

func (p pin) offered() bool { return !p.until.IsZero() }

// pinned pins a holder and calls ask, which returns the holder's ticket and key. It frees the ticket if ctx has ended meanwhile.
func (s *Subnets) pinned(ctx context.Context, holder string, ask func(holder string) (netip.Addr, string, error)) (netip.Addr, error) {
	s.mu.Lock()
	if s.pins == nil {
		s.pins = map[string]pin{}
	}
	s.pins[holder] = pin{}
	s.mu.Unlock()
	ticket, key, err := ask(holder)
	if err == nil && ctx.Err() != nil {
		undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
		defer cancel()
		err = errors.Join(context.Cause(ctx), s.Addresses.Free(undo, holder, ticket))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pins[holder] = (pin{key: key}); err != nil {
		delete(s.pins, holder)
	}
	return ticket, err
}

// Offer is like Take for want, or else like TakeAgain, for an engine that creates the port later. The pin expires unless Accept takes it
// over, because the engine may never use the address.
func (s *Subnets) Offer(ctx context.Context, subnet, part netip.Prefix, want netip.Addr, had []netip.Prefix) (got netip.Prefix, err error) {
	ctx, cancel := s.limitWait(ctx, takeTimeout)
	defer cancel()
	if want.IsValid() {
		got, err = s.Take(ctx, ports.Docker, subnet, part, want)
	} else {
		got, err = s.TakeAgain(ctx, ports.Docker, subnet, part, had)
	}
	if err == nil {
		s.revoked.Delete(s.key(got))
		s.repin(got, false, time.Now().Add(offerTimeout))
	}
	return got, err
}

// An Origin says who has chosen the addresses of an engine's port.
type Origin int

const (
	Offered     Origin = iota // Offer has
	Chosen                    // the engine or its user has
	ChosenTwice               // like Chosen, but another host's engine chooses the same addresses, and keeps those that it needs
)

// Accept pins the addresses of a port that an engine is about to create, as Take does. It allocates those that lack an offer, because
// the engine has chosen them, an earlier daemon granted them or Revoke has ended the offer. After an error none is pinned.
func (s *Subnets) Accept(ctx context.Context, list []netip.Prefix, from Origin) error {
	ctx, cancel := s.limitWait(ctx, takeTimeout)
	defer cancel()
	for i, p := range list {
		if from == Offered && !s.Reserved(p.Addr()) && (s.accept(p) || s.unticketed(p)) {
			continue
		}
		t := request{tickets: tickets{p.Masked(), s.Range}, driver: ports.Docker, part: p.Masked(), spare: from == ChosenTwice}
		if _, err := s.take(ctx, t, p.Addr()); err != nil {
			s.Unpin(list[:i]...)
			return errors.Join(err, s.Free(ctx, list[:i]...))
		}
	}
	return nil
}

// unticketed reports whether an address without an offer may be a random one, which needs no ticket.
func (s *Subnets) unticketed(p netip.Prefix) bool {
	_, revoked := s.revoked.LoadAndDelete(s.key(p))
	return p.Addr().Is6() && !revoked
}

// Release is like Free, but also ends an offer of the address.
func (s *Subnets) Release(ctx context.Context, p netip.Prefix) error {
	s.revoked.Delete(s.key(p))
	if s.accept(p) {
		s.Unpin(p)
	}
	return s.Free(ctx, p)
}

// Revoke ends the offer of an address that another host may have, if there is one, and frees the address.
func (s *Subnets) Revoke(ctx context.Context, p netip.Prefix) error {
	s.revoked.Store(s.key(p), true) // first, or Accept could find neither this nor the offer
	if !s.accept(p) {
		s.revoked.Delete(s.key(p))
		return nil
	}
	s.Unpin(p)
	return s.Free(ctx, p)
}

// accept takes the pin of an address back from dockerd. It reports whether there was an offer.
func (s *Subnets) accept(p netip.Prefix) bool { return s.repin(p, true, time.Time{}) }

func (s *Subnets) repin(p netip.Prefix, offered bool, until time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for holder, was := range s.pins {
		if was.key == s.key(p) && was.offered() == offered {
			s.pins[holder] = pin{was.key, until}
			return true
		}
	}
	return false
}

// Unpin removes the pins of addresses that Take returned. It ignores other addresses.
func (s *Subnets) Unpin(list ...netip.Prefix) {
	if s == nil {
		return
	}
	keys := s.keys(list)
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.pins, func(_ string, p pin) bool { return !p.offered() && slices.Contains(keys, p.key) })
}

// Free releases those of the addresses that are not in use, even if ctx has ended. It ignores addresses that Take did not return.
func (s *Subnets) Free(ctx context.Context, list ...netip.Prefix) error {
	if s == nil || len(list) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	keys := s.keys(list)
	_, err := s.release(ctx, func(key string) bool { return slices.Contains(keys, key) })
	return err
}

// FreeUnused releases all addresses that are not in use.
func (s *Subnets) FreeUnused(ctx context.Context) error {
	freed, err := s.release(ctx, func(string) bool { return true })
	for _, key := range freed {
		s.Log.Info("released an address that nothing uses", "address", key)
	}
	return err
}

// release frees the addresses that match, are neither pinned nor found, and belong to no port. It returns their keys.
// It reads holders, pins and ports in this order: an address is pinned before it is held, and has its port before it is unpinned.
func (s *Subnets) release(ctx context.Context, match func(key string) bool) (freed []string, err error) {
	s.freeing.Lock()
	defer s.freeing.Unlock()
	held, err := s.held(ctx)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	s.mu.Lock()
	maps.DeleteFunc(s.pins, func(_ string, p pin) bool { return p.offered() && now.After(p.until) })
	maps.DeleteFunc(held, func(key string, h ipam.Holding) bool {
		_, pinned := s.pins[h.OwnerID]
		_, found := s.found[key]
		return pinned || found || !match(key)
	})
	s.mu.Unlock()
	for _, port := range s.Endpoints() {
		for _, p := range port.Endpoint.Addresses {
			delete(held, s.key(p))
		}
	}
	for key, h := range held {
		if failed := s.Addresses.Free(ctx, h.OwnerID, h.CIDR.Addr()); failed != nil {
			err = errors.Join(err, failed)
			continue
		}
		freed = append(freed, key)
	}
	return freed, err
}

// held returns the holdings of engines' addresses by key.
func (s *Subnets) held(ctx context.Context) (map[string]ipam.Holding, error) {
	all, err := s.Addresses.Holdings(ctx)
	if err != nil {
		return nil, err
	}
	out := map[string]ipam.Holding{}
	for _, h := range all {
		if strings.HasPrefix(h.OwnerID, holderPrefix) {
			out[keyOf(h)] = h
		}
	}
	return out, nil
}

// key returns the key of an endpoint's address.
func (s *Subnets) key(p netip.Prefix) string {
	return tickets{p.Masked(), s.Range}.key(p.Addr())
}

func (s *Subnets) keys(list []netip.Prefix) (keys []string) {
	for _, p := range list {
		keys = append(keys, s.key(p))
	}
	return keys
}

// Holders returns the owner ID under which the allocator records each of the addresses that Take has returned.
func (s *Subnets) Holders(ctx context.Context, list []netip.Prefix) map[netip.Prefix]string {
	held, _ := s.held(ctx) // fails only when ctx ends
	holders := map[netip.Prefix]string{}
	for _, p := range list {
		if h, ok := held[s.key(p)]; ok {
			holders[p] = h.OwnerID
		}
	}
	return holders
}
