package addresses

import (
	"context"
	"net/netip"
	"slices"
	"sync/atomic"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/ipam"
)

// foundPrefix begins the owner IDs of found addresses. The name of the port follows.
const foundPrefix = "weave:interface:"

// Found is an address that is on the interface behind a port, although weave has no record of putting it there.
type Found struct {
	Port    string
	Address netip.Prefix
}

func (f Found) ownerID() string { return foundPrefix + f.Port }

// foundAddresses is the outcome of the last KeepFound.
type foundAddresses struct {
	held  atomic.Pointer[[]Found]
	shown atomic.Pointer[[]api.Unrecorded]
}

func (f *foundAddresses) list() []Found {
	if held := f.held.Load(); held != nil {
		return *held
	}
	return nil
}

// holder returns the owner ID under which an address is held as found, or "".
func (f *foundAddresses) holder(a netip.Addr) string {
	for _, one := range f.list() {
		if one.Address.Addr() == a {
			return one.ownerID()
		}
	}
	return ""
}

func (f *foundAddresses) report() []api.Unrecorded {
	if shown := f.shown.Load(); shown != nil {
		return *shown
	}
	return nil
}

// Refresh brings the found addresses up to date before an address is given out.
func (l *Allocator) Refresh(ctx context.Context) {
	for _, f := range l.onRefresh {
		f(ctx)
	}
}

// KeepFound holds the listed addresses for their ports, and frees those of the last list. It returns why an address could not be held;
// that it has another holder here is no failure. Calls must not overlap.
func (l *Allocator) KeepFound(ctx context.Context, list []Found) (failed map[Found]error) {
	for _, f := range l.found.list() {
		if !slices.Contains(list, f) {
			l.GiveBack(ctx, f.ownerID(), []netip.Prefix{f.Address})
		}
	}
	var held []Found
	failed = map[Found]error{}
	for _, f := range list {
		if had, _ := l.Lookup(ctx, f.ownerID(), netip.Prefix{}); slices.Contains(had, f.Address) {
			held = append(held, f)
		} else if holder, err := l.claim(ctx, ipam.Claim{OwnerID: f.ownerID(), CIDR: f.Address, Container: true, Assume: true}); err == nil {
			held = append(held, f)
		} else if holder == "" {
			failed[f] = err
		}
	}
	l.found.held.Store(&held)
	return failed
}

// ShowUnrecorded sets the list for Report.
func (l *Allocator) ShowUnrecorded(list []api.Unrecorded) { l.found.shown.Store(&list) }

// Inherit gives a holder the addresses that were found behind its port and that satisfy its places. It does nothing on a nil Allocator.
func (l *Allocator) Inherit(ctx context.Context, port, ownerID string, places inventory.Places) {
	if l == nil {
		return
	}
	l.Refresh(ctx)
	for _, f := range l.found.list() {
		if f.Port != port || !slices.ContainsFunc(places, func(p inventory.Place) bool { return l.satisfies(f.Address.Addr(), p) }) {
			continue
		}
		if _, err := l.claim(ctx, ipam.Claim{OwnerID: ownerID, CIDR: f.Address, Container: true, Assume: true, From: f.ownerID()}); err != nil {
			l.log.Debug("cannot claim an address found on an interface", "address", f.Address, "owner", ownerID, "err", err)
		}
	}
}

// satisfies reports whether FillOne could choose a for p.
func (l *Allocator) satisfies(a netip.Addr, p inventory.Place) bool {
	switch {
	case p.Got.IsValid():
		return a == p.Got.Addr()
	case !p.Allocate:
		return a == p.Prefix.Addr()
	case p.Prefix.IsValid():
		return p.Prefix.Contains(a)
	}
	return l.Cfg.DefaultSubnet.Contains(a)
}
