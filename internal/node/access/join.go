package access

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/wiring"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/networks"
)

// An addition is what one join adds to a membership.
type addition struct {
	source attach.Source
	names  []string                           // for the source's addresses
	edit   func(s *state, got []netip.Prefix) // enters both into the state
}

// join gives the host addresses and names in a network. It changes nothing if it fails. The caller holds the lock.
func (e *Exposure) join(ctx context.Context, m *membership, net networks.Network, add addition) (warnings []string, err error) {
	m.mac = e.cfg.Stack.Link(net.Segment).MAC
	pending, err := e.cfg.Sequence.Prepare(ctx, attach.Request{
		Owner: OwnerID, Segment: net.Segment, MAC: m.mac, Network: net.ID, Source: add.source, Names: add.names,
	})
	if err != nil {
		return nil, ports.UserError(err)
	}
	if pending.Segment != net.Segment {
		return nil, pending.Abort(ctx, &api.Error{Kind: api.KindUnavailable, Text: fmt.Sprintf("the network %s has just got another number; try again", net.Name)})
	}
	before := m.snapshot()
	record := func(context.Context) (attach.Undo, error) { // first, so that a crash leaves no unrecorded address
		m.NetworkID = net.ID
		m.Segment = net.Segment
		add.edit(&m.state, pending.Addresses)
		m.wired = common(m.addresses(), runtime.Add(m.wired, pending.Addresses))
		m.shown = runtime.Add(m.shown, m.wired)
		e.cfg.Records.SetHost(e.saved.interfaces())
		return func(context.Context) error {
			e.revert(m, before)
			return nil
		}, e.save(m)
	}
	wire := func(context.Context) (_ attach.Undo, err error) {
		warnings, err = e.cfg.Stack.Set(e.interfaceOf(m, net.Segment, m.shown))
		return func(context.Context) error {
			_, err := e.cfg.Stack.Set(e.interfaceOf(before, net.Segment, m.shown))
			if err != nil && e.stuck(net.Segment, runtime.Remove(m.wired, before.wired)) {
				return err
			}
			return nil
		}, explainConflict(err, net)
	}
	if err := pending.Commit(ctx, record, wire); err != nil {
		return nil, err
	}
	if err := e.settle(ctx, m, before); err != nil {
		warnings = append(warnings, "cannot release this host's previous address: "+err.Error())
	}
	return warnings, nil
}

// leave takes from the host what edit removes from a membership's state. It changes nothing if an address stays on the interface.
// The caller holds the lock.
func (e *Exposure) leave(ctx context.Context, m *membership, edit func(*state)) (warnings []string, err error) {
	before := m.snapshot()
	edit(&m.state)
	m.wired = common(m.addresses(), m.wired)
	if before.present() {
		warnings, err = e.cfg.Stack.Set(e.interfaceOf(m, before.Segment, runtime.Add(before.shown, before.wired)))
		if err != nil && e.stuck(before.Segment, runtime.Remove(before.wired, m.wired)) {
			e.revert(m, before)
			return nil, err
		}
	}
	m.joined = m.joined && m.present()
	return warnings, errors.Join(err, e.settle(ctx, m, before))
}

// snapshot returns a copy of what join and leave change.
func (m *membership) snapshot() *membership {
	return &membership{network: m.network, pool: m.pool, state: m.clone(), wired: m.wired, shown: m.shown, served: m.served}
}

// revert returns to a snapshot.
func (e *Exposure) revert(m, before *membership) {
	m.state = before.state
	m.wired = before.wired
	m.shown = before.shown
	e.keep(m)
}

// stuck reports whether one of some addresses is still on an interface. A removal may succeed despite an error, such as one about rules.
func (e *Exposure) stuck(segment uint16, removed []netip.Prefix) bool {
	return len(common(removed, e.cfg.Stack.Link(segment).Addresses)) > 0
}

// settle completes a change of the interface. It removes the names and frees the addresses that the membership had only before.
// That comes last, because a policy may deny by them.
func (e *Exposure) settle(ctx context.Context, m, before *membership) error {
	m.shown = common(m.addresses(), m.shown)
	e.keep(m)
	lost := slices.DeleteFunc(before.held(), func(was netip.Prefix) bool {
		return slices.ContainsFunc(m.held(), func(p netip.Prefix) bool { return p.Addr() == was.Addr() })
	})
	e.cfg.Names.UnregisterNames(ctx, OwnerID, m.pool.dual(lost))
	errs := []error{m.pool.free(ctx, lost)}
	for _, r := range e.cfg.Names.Registered(OwnerID) {
		if e.hasName(before, r) && !e.hasName(m, r) {
			errs = append(errs, e.cfg.Names.Unregister(ctx, OwnerID, r.Name, r.Addr))
		}
	}
	return errors.Join(errs...)
}

// hasName reports whether a membership asks for a record.
func (e *Exposure) hasName(m *membership, r dns.Record) bool {
	same := func(name string) bool { return dns.Canonical(name) == r.Name }
	for _, at := range m.held() {
		for _, p := range m.pool.dual([]netip.Prefix{at}) {
			if p.Addr() == r.Addr && slices.ContainsFunc(e.cfg.Names.Qualify(m.namesAt(at)), same) {
				return true
			}
		}
	}
	return false
}

// interfaceOf returns the interface with the wired addresses of a membership.
func (e *Exposure) interfaceOf(m *membership, segment uint16, had []netip.Prefix) wiring.HostInterface {
	i := wiring.HostInterface{Network: m.network, Segment: segment, Had: had, Open: m.Exposed, Forwards: m.served}
	for _, at := range m.held() {
		for _, p := range common(m.pool.dual([]netip.Prefix{at}), m.wired) {
			i.Addresses = append(i.Addresses, runtime.Exposure{
				Prefix: p, Masquerade: !slices.Contains(m.Plain, at), Beside: p != at, KeepSource: e.cfg.KeepSources,
			})
		}
	}
	return i
}

// explainConflict adds the remedy if a separate network's subnet is in use on the host.
func explainConflict(err error, net networks.Network) error {
	if net.Segment == 0 || !errors.Is(err, netlink.ErrConflict) {
		return err
	}
	return api.Invalid(fmt.Sprintf("this host cannot join the network %s, because another of its interfaces is in the subnet %s; "+
		"create the network with another --subnet", net.Name, strings.Join(api.Texts(net.Prefixes()), " or ")))
}
