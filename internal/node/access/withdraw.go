package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/ipam"
	"weave.example/weave/runtime/networks"
)

// A withdrawal records why the host has lost its addresses in a network. Renew or the user's next expose or hide ends it.
type withdrawal struct {
	Reason   string
	Segment  uint16              `json:",omitempty"`
	Requests []api.ExposeRequest `json:",omitempty"` // one for each address that the user has asked for
}

var errNotWithdrawn = errors.New("this host has been exposed or hidden meanwhile")

// Withdraw removes the host's addresses and names in a segment, and reports that as a problem.
func (e *Exposure) Withdraw(ctx context.Context, segment uint16, reason string) error {
	return e.urgently(ctx, func() error {
		for _, m := range e.saved.members {
			if m.Segment != segment || len(m.held()) == 0 {
				continue
			}
			_, err := e.leave(ctx, m, func(s *state) {
				s.Withdrawn = &withdrawal{reason, segment, s.requests()}
				s.drop(s.Places.Addresses())
				s.vacate()
			})
			_, _ = e.sync(ctx, m) // it sets the fault
			return errors.Join(err, e.save(m))
		}
		return nil
	})
}

// requests returns the user's requests for single addresses.
func (s *state) requests() (all []api.ExposeRequest) {
	for _, at := range s.Places {
		if at.AddressSpec != (api.AddressSpec{}) {
			all = append(all, api.ExposeRequest{
				Addresses: []api.AddressSpec{at.AddressSpec}, Names: s.namesAt(at.Got), WithoutMasquerade: slices.Contains(s.Plain, at.Got),
			})
		}
	}
	return all
}

// Renew undoes Withdraw with new addresses, and returns one of them. It does not replace an address that the user has chosen.
func (e *Exposure) Renew(ctx context.Context, segment uint16) (got netip.Prefix, err error) {
	err = e.urgently(ctx, func() error {
		for _, m := range e.saved.members {
			if m.Withdrawn != nil && m.Withdrawn.Segment == segment {
				err := e.renew(ctx, m)
				got = cmp.Or(m.held()...)
				return err
			}
		}
		return errNotWithdrawn
	})
	return got, err
}

func (e *Exposure) renew(ctx context.Context, m *membership) error {
	requests := m.Withdrawn.Requests
	if slices.ContainsFunc(requests, func(req api.ExposeRequest) bool { return !req.Addresses[0].Allocate }) {
		return api.Invalid("run 'weave expose ADDRESS/LENGTH' with a free address")
	}
	for _, req := range requests {
		if _, err := e.expose(ctx, m, req, false); err != nil {
			return fmt.Errorf("%w; correct that, and run 'weave expose'", err)
		}
	}
	m.Withdrawn = nil
	_, err := e.sync(ctx, m)
	return errors.Join(err, e.save(m))
}

// Readdress gives the host a new address in the default network after a conflict, and returns the address that it has then.
func (e *Exposure) Readdress(ctx context.Context, h ipam.Holding) (got netip.Prefix, err error) {
	got = h.CIDR
	err = e.urgently(ctx, func() error {
		m := e.member("")
		i := slices.IndexFunc(m.Places, func(at inventory.Place) bool { return at.Got.Addr() == h.CIDR.Addr() })
		if i < 0 || !e.restored || !e.cfg.Allocator.Yields(ctx, h.OwnerID, h.CIDR) {
			return nil
		}
		source := rangePool{&e.cfg}.source(inventory.Place{Allocate: true, Prefix: h.CIDR.Masked()})
		source.Port = "" // the address there is the one that has yielded
		warnings, err := e.join(ctx, m, networks.Network{}, replacement(m, i, source))
		for _, w := range warnings {
			e.cfg.Log.Warn(w, "part", "expose")
		}
		if err != nil { // the allocator has released the address, so Run must claim or replace it
			m.joined = false
			m.fault = err
		}
		got = m.Places[i].Got
		return err
	})
	return got, err
}

// DropName forgets a name of the host, so that it is not registered again. It ignores the names of other owners.
func (e *Exposure) DropName(ctx context.Context, n api.HostedName) error {
	if n.Owner != OwnerID {
		return nil
	}
	dropped := func(x named) bool {
		return dns.Canonical(cmp.Or(e.cfg.Names.Qualify([]string{x.Name})...)) == n.Name && (x.At == everywhere || x.At.Addr() == n.Address)
	}
	return e.urgently(ctx, func() (err error) {
		for _, m := range e.saved.members {
			if slices.ContainsFunc(m.Places, func(at inventory.Place) bool { return at.Got.Addr() == n.Address }) {
				m.Named = slices.DeleteFunc(m.Named, dropped)
				err = errors.Join(err, e.save(m))
			}
		}
		return err
	})
}
