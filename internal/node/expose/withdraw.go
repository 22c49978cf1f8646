package expose

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
)

// withdrawal records the host's addresses in the default network after Withdraw. The user's next expose or hide ends it.
type withdrawal struct {
	Reason   string
	Requests []api.ExposeRequest // one for each address
}

func (w *withdrawal) problem() string {
	if w == nil {
		return ""
	}
	return "this host has lost its address in the default network, because " + w.Reason + "; run 'weave expose' again, or 'weave hide'"
}

// Withdraw removes the host's addresses and names in a segment, and reports that as a problem.
func (e *Exposure) Withdraw(ctx context.Context, segment uint16, reason string) error {
	if segment != 0 {
		return e.Networks.withdraw(ctx, segment, reason)
	}
	if err := e.sem.Acquire(ctx, 1); err != nil {
		return err
	}
	defer e.sem.Release(1)
	if len(e.state.Places) == 0 {
		return nil
	}
	w := &withdrawal{Reason: reason}
	for _, at := range e.state.Places {
		var req api.ExposeRequest
		req.Addresses = []api.AddressSpec{at.AddressSpec}
		req.WithoutMasquerade = slices.Contains(e.state.Plain, at.Got)
		for _, x := range e.state.Named {
			if x.At == at.Got {
				req.Names = append(req.Names, x.Name)
			}
		}
		w.Requests = append(w.Requests, req)
	}
	e.state.Withdrawn = w
	_, err := e.hideLocked(ctx, e.state.Places.Addresses())
	return err
}

// Renew undoes Withdraw with new addresses, and returns one of them. It does not replace an address that the user has chosen.
func (e *Exposure) Renew(ctx context.Context, segment uint16) (got netip.Prefix, _ error) {
	if segment != 0 {
		return e.Networks.renew(ctx, segment)
	}
	w := e.withdrawn.Load()
	if w == nil {
		return got, errNotWithdrawn
	}
	if slices.ContainsFunc(w.Requests, func(req api.ExposeRequest) bool { return !req.Addresses[0].Allocate }) {
		return got, api.Invalid("run 'weave expose ADDRESS/LENGTH' with a free address")
	}
	for _, req := range w.Requests {
		reply, err := e.exposeAddresses(ctx, req)
		if err != nil {
			return got, fmt.Errorf("%w; correct that, and run 'weave expose'", err)
		}
		got = reply.Addresses[0]
	}
	return got, nil
}

var errNotWithdrawn = errors.New("this host has been exposed or hidden meanwhile")

// absence records why the host stays out of a separate network, and which segment that had.
type absence struct {
	Reason  string
	Segment uint16
}

func (n *Networks) withdraw(ctx context.Context, segment uint16, reason string) error {
	return n.locked(ctx, func() error {
		for name, m := range n.members {
			if m.Segment != segment {
				continue
			}
			m.Withdrawn = &absence{reason, segment}
			err := n.leave(ctx, m)
			m.Addresses = nil
			_, _ = n.sync(ctx, name) // it sets the fault
			return errors.Join(err, n.save())
		}
		return nil
	})
}

func (n *Networks) renew(ctx context.Context, segment uint16) (got netip.Prefix, err error) {
	err = n.locked(ctx, func() error {
		for name, m := range n.members {
			if m.Withdrawn == nil || m.Withdrawn.Segment != segment {
				continue
			}
			m.Withdrawn = nil
			_, err := n.sync(ctx, name)
			if m.taken {
				got = m.Addresses[0]
			}
			return errors.Join(err, n.save())
		}
		return errNotWithdrawn
	})
	return got, err
}

// DropName removes a name of the host, or the imports that have it, so that it is not registered again.
func (e *Exposure) DropName(ctx context.Context, n api.HostedName) error {
	is := func(name string) bool { return name != "" && dns.Canonical(e.Cfg.Names.Domain.Qualify(name)) == n.Name }
	if n.Owner == serviceOwner {
		s := e.Services
		s.mu.Lock()
		defer s.mu.Unlock()
		_, err := s.change(ctx, slices.DeleteFunc(slices.Clone(s.saved.List), func(one api.PortService) bool { return is(one.Name) }))
		return err
	}
	if n.Owner != OwnerID {
		return nil
	}
	if err := e.Networks.dropName(ctx, n.Address, is); err != nil {
		return err
	}
	if err := e.sem.Acquire(ctx, 1); err != nil {
		return err
	}
	defer e.sem.Release(1)
	e.state.Named = slices.DeleteFunc(slices.Clone(e.state.Named), func(x named) bool { return is(x.Name) && x.At.Addr() == n.Address })
	return e.save()
}

func (n *Networks) dropName(ctx context.Context, at netip.Addr, is func(name string) bool) error {
	return n.locked(ctx, func() error {
		for _, m := range n.members {
			if slices.ContainsFunc(m.Addresses, func(p netip.Prefix) bool { return p.Addr() == at }) {
				m.Names = slices.DeleteFunc(slices.Clone(m.Names), is)
			}
		}
		return n.save()
	})
}
