package addresses

import (
	"context"
	"net/netip"
)

// KeepFound keeps addresses outside the range from being taken, because they are on interfaces that have no endpoint. It gets tickets for
// those in ticketed, so that other hosts know too, and returns why it could not. The lists replace those of the last call.
func (s *Subnets) KeepFound(ctx context.Context, ticketed, others []netip.Prefix) (failed map[netip.Prefix]error) {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	had := s.found
	s.found = map[string]bool{}
	for _, p := range ticketed {
		s.found[s.key(p)] = had[s.key(p)]
	}
	for _, p := range others {
		s.found[s.key(p)] = true
	}
	gone := false
	for key := range had {
		_, still := s.found[key]
		gone = gone || !still
	}
	s.mu.Unlock()
	if gone {
		_, _ = s.release(ctx, func(key string) bool { _, was := had[key]; return was }) // FreeUnused tries again
	}
	failed = map[netip.Prefix]error{}
	for _, p := range ticketed {
		if had[s.key(p)] {
			continue
		}
		err := s.claimUsed(ctx, p)
		if err != nil {
			failed[p] = err
		}
		s.mu.Lock()
		s.found[s.key(p)] = err == nil
		s.mu.Unlock()
	}
	return failed
}

// claimUsed gets a ticket for an address that is on an interface, unless this host has one.
func (s *Subnets) claimUsed(ctx context.Context, p netip.Prefix) error {
	held, err := s.held(ctx)
	if _, has := held[s.key(p)]; err == nil && !has {
		if err = s.claim(ctx, request{tickets: tickets{p.Masked(), s.Range}, found: true}, p.Addr()); err == nil {
			s.Unpin(p)
		}
	}
	return err
}

func (s *Subnets) isFound(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, found := s.found[key]
	return found
}

// OwnsTicket reports whether this host would choose an address outside the range without asking another.
func (s *Subnets) OwnsTicket(p netip.Prefix) bool {
	self, _ := s.Addresses.Owner(tickets{p.Masked(), s.Range}.of(p.Addr()))
	return self
}

// Import allocates addresses that a port has already, even if their owners are out of reach. It does nothing on a nil Subnets.
func (s *Subnets) Import(ctx context.Context, list []netip.Prefix) (err error) {
	for i := 0; s != nil && err == nil && i < len(list); i++ {
		err = s.claimUsed(ctx, list[i])
	}
	return err
}
