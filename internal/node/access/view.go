package access

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime/networks"
)

// A View is the published state of the memberships. It must not be changed.
type View struct {
	Default  Member
	Separate []Member // sorted by name
}

// A Member is the published state of a membership.
type Member struct {
	api.Interface        // without addresses while the host is not in the network
	Exposed       bool   // the user has asked for it
	Fault         error  // why the host is not in the network
	Problem       string // for the user, if that matters

	served bool
	visits *visits
}

// In returns the membership of a network, or the zero value. "" is the default network.
func (v *View) In(network string) Member {
	if network == "" {
		return v.Default
	}
	return v.first(func(m Member) bool { return m.Network == network })
}

// At returns the membership of the separate network whose subnets have an address, or the zero value.
func (v *View) At(a netip.Addr) Member {
	return v.first(func(m Member) bool { return within(m.Addresses, a) })
}

// Hidden reports whether the host is exposed in no network.
func (v *View) Hidden() bool {
	return !v.Default.Exposed && !slices.ContainsFunc(v.Separate, func(m Member) bool { return m.Exposed })
}

func (v *View) first(match func(Member) bool) Member {
	if i := slices.IndexFunc(v.Separate, match); i >= 0 {
		return v.Separate[i]
	}
	return Member{}
}

// Joined returns the host's interfaces in separate networks.
func (v *View) Joined() (list []api.Interface) {
	for _, m := range v.Separate {
		if len(m.Addresses) > 0 {
			list = append(list, m.Interface)
		}
	}
	return list
}

func (v *View) served() map[string]bool {
	names := map[string]bool{}
	for _, m := range v.Separate {
		if m.served {
			names[m.Network] = true
		}
	}
	return names
}

// View returns the memberships. It never blocks.
func (e *Exposure) View() *View { return e.view.Load() }

// Exposed returns the host's IPv4 and IPv6 addresses in the default network. It never blocks.
func (e *Exposure) Exposed() []netip.Prefix { return e.View().Default.Addresses }

// OnChange subscribes to changes of the View's addresses. f must not block. OnChange must be called before any loop runs.
func (e *Exposure) OnChange(f func()) { e.onChange = append(e.onChange, f) }

// publish updates the View. The caller holds the lock.
func (e *Exposure) publish() {
	var all []Member
	for _, m := range e.saved.sorted() {
		all = append(all, m.published())
	}
	was := e.view.Swap(&View{Default: all[0], Separate: all[1:]})
	same := func(a, b Member) bool { return a.Segment == b.Segment && slices.Equal(a.Addresses, b.Addresses) }
	if same(was.Default, all[0]) && slices.EqualFunc(was.Separate, all[1:], same) {
		return
	}
	for _, f := range e.onChange {
		f()
	}
}

func (m *membership) published() Member {
	one := Member{
		ID: OwnerID, Name: OwnerID, Network: m.network, Segment: m.Segment, MAC: m.mac.String(),
		Exposed: m.exposed(), Fault: m.fault, served: m.served, visits: &m.visits,
	}
	if len(m.wired) > 0 && (m.isDefault() || m.joined && m.fault == nil) { // in the default network, each address stands alone
		one.Addresses = m.wired
	}
	switch {
	case m.isDefault() && m.Withdrawn != nil:
		one.Problem = "this host has lost its address in the default network, because " + m.Withdrawn.Reason +
			"; run 'weave expose' again, or 'weave hide'"
	case m.fault != nil && (one.Exposed || m.served):
		one.Problem = fmt.Sprintf("this host waits to join the network %s: %v", cmp.Or(m.network, networks.Default), m.fault)
	}
	return one
}
