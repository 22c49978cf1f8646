package subnets

import (
	"context"
	"errors"
	"net/netip"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/ipam"
)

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

// Exchange replaces a ticket with the next free one for the same address. If another host holds that address, it changes nothing and
// returns the name of the container there.
func (s *Subnets) Exchange(ctx context.Context, h ipam.Holding) (other string, err error) {
	ctx, cancel := context.WithTimeout(ctx, againTimeout)
	defer cancel()
	s.freeing.Lock() // release expects one ticket for each address
	defer s.freeing.Unlock()
	if held, err := s.held(ctx); held[keyOf(h)].OwnerID != h.OwnerID {
		return "", err
	}
	t := tickets{h.Address().Masked(), s.Range}
	for after := range uint32(tries) {
		ticket := t.try(h.Address().Addr(), after)
		if ticket == h.CIDR.Addr() {
			continue
		}
		err = s.Addresses.ClaimFor(ctx, h.OwnerID, netip.PrefixFrom(ticket, s.Range.Bits()), false, false)
		switch taken, is := errors.AsType[*api.TakenError](err); {
		case err == nil:
			return "", s.Addresses.Free(ctx, h.OwnerID, h.CIDR.Addr())
		case !is:
			return "", err
		case strings.Contains(taken.User, holderPrefix+keyOf(h)+"#"):
			return taken.Name, nil
		}
	}
	return "", err
}
