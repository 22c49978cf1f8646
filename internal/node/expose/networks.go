package expose

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/node/queue"
	"weave.example/weave/internal/node/rootless"
	"weave.example/weave/internal/ticker"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/networks"
	overlay "weave.example/weave/stack/host"
)

const (
	// keyNetworks is the state file's key for the memberships, by the names of their networks.
	keyNetworks = "hostnetworks"
	// visitLinger is how long the host stays in a network after the last command that needed it.
	visitLinger = 30 * time.Second
	// rejoinDelay is the pause after a failed join that no user waits for.
	rejoinDelay = 10 * time.Second
)

// membership is the host's place in a separate network. Its exported fields are saved as JSON.
type membership struct {
	Exposed   bool     // `weave expose` asked for it
	Names     []string // from `weave expose -h`
	Segment   uint16   // 0 while the network is missing
	Addresses []netip.Prefix
	Withdrawn *absence `json:",omitempty"`

	release func()        // of the segment; nil until that is held
	stack   *overlay.Host // the segment's, without a bridge
	taken   bool          // Addresses are allocated; otherwise they are those to ask for
	served  bool          // a service leads into the network
	fault   error         // why the host is not in the network
	tried   time.Time

	visits struct {
		sync.Mutex
		open int
		last time.Time
	}
}

// wanted reports whether anything needs the membership.
func (m *membership) wanted(now time.Time) bool {
	m.visits.Lock()
	defer m.visits.Unlock()
	return m.Exposed || m.served || m.visits.open > 0 || now.Sub(m.visits.last) < visitLinger
}

func (m *membership) countVisit(n int) {
	m.visits.Lock()
	defer m.visits.Unlock()
	m.visits.open, m.visits.last = m.visits.open+n, time.Now()
}

// joined is the published state of a membership.
type joined struct {
	api.Interface // without addresses while the host is not in the network
	exposed       bool
	stack         *overlay.Host
	problem       string
}

// Networks keeps the host in the separate networks that it needs: those in which it is exposed, those into which a service leads, and
// those that a command is using. It follows a network by name, so the host returns when the network is created again. Its membership does
// not keep anybody from removing the network.
type Networks struct {
	host *Exposure
	view atomic.Pointer[[]joined] // sorted by name

	inherited sync.Map // the addresses that a *membership still has from the previous run

	sem      *semaphore.Weighted // guards the fields below
	members  map[string]*membership
	admitted []func() // the results of Exposure.admit, until publish
}

// openNetworks loads the memberships and holds their segments, so that the host's interfaces outlive a restart.
func openNetworks(host *Exposure) *Networks {
	n := &Networks{host: host, sem: semaphore.NewWeighted(1)}
	err := loadJSON(&host.Host, keyNetworks, &n.members, "cannot read which networks this host was in; run 'weave expose --network' again")
	if n.members == nil {
		n.members = map[string]*membership{}
	}
	maps.DeleteFunc(n.members, func(_ string, m *membership) bool { return m == nil })
	for _, m := range n.members {
		if m.Segment != 0 {
			err = errors.Join(err, n.hold(m))
			n.inherited.Store(m, m.Addresses)
		}
	}
	if err := errors.Join(err, n.passLinks()); err != nil {
		host.Log.Warn("cannot take over the host's interfaces in separate networks; it joins them again", "err", err)
	}
	return n
}

// Inherited returns the addresses that the host's interfaces have from the previous run. They have no pin, and must stay allocated: a
// borrowed one could not be taken again while its judge is away.
func (n *Networks) Inherited() (all []netip.Prefix) {
	for _, list := range n.inherited.Range {
		all = append(all, list.([]netip.Prefix)...)
	}
	return all
}

func (n *Networks) locked(ctx context.Context, f func() error) error {
	if err := n.sem.Acquire(ctx, 1); err != nil {
		return err
	}
	defer n.sem.Release(1)
	return f()
}

// run follows the networks, repairs the host's interfaces and leaves the networks that are no longer needed, until ctx ends.
func (n *Networks) run(ctx context.Context) error {
	changed, stop := n.host.Catalogue.Watch()
	defer stop()
	tick := ticker.New(serviceInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-tick.C:
		}
		_ = n.locked(ctx, func() error { n.syncAll(ctx); return nil })
	}
}

// syncAll is sync for changes that no user waits for.
func (n *Networks) syncAll(ctx context.Context) {
	for name, m := range n.members {
		_, err := n.host.network(name)
		if err == nil && m.fault != nil && m.Segment != 0 && m.wanted(time.Now()) && time.Since(m.tried) < rejoinDelay {
			continue
		}
		was := m.fault
		warnings, err := n.sync(ctx, name)
		if err != nil && ctx.Err() == nil && (was == nil || was.Error() != err.Error()) {
			n.host.Log.Warn("this host is not in a network that it needs", "network", name, "err", err)
		}
		for _, w := range warnings {
			n.host.Log.Debug(w, "network", name)
		}
	}
}

// sync makes the host a member of a network if that is wanted and possible, and otherwise leaves the network.
func (n *Networks) sync(ctx context.Context, name string) (warnings []string, err error) {
	m := n.members[name]
	defer n.publish()
	if !m.wanted(time.Now()) {
		delete(n.members, name)
		return nil, n.leave(ctx, m)
	}
	net, err := n.host.network(name)
	if err == nil && net.Segment == 0 {
		err = api.Invalid(fmt.Sprintf("the network %s is now part of the default network", name))
	}
	if m.Withdrawn != nil {
		err = api.Invalid(fmt.Sprintf("it has lost its address there, because %s; run 'weave expose --network %s'", m.Withdrawn.Reason, name))
	}
	if m.Segment != 0 && (err != nil || m.Segment != net.Segment || m.taken && !slices.Equal(net.Prefixes(), masked(m.Addresses))) {
		err = errors.Join(err, n.leave(ctx, m))
	}
	if err == nil {
		warnings, err = n.join(ctx, m, net)
	}
	m.fault, m.tried = err, time.Now()
	return warnings, err
}

// join completes or repairs a membership.
func (n *Networks) join(ctx context.Context, m *membership, net networks.Network) (warnings []string, err error) {
	if net.Swarm() {
		return nil, api.Invalid(fmt.Sprintf("Swarm assigns the addresses of the network %s, so this host cannot have one; publish a port of the service", net.Name))
	}
	if m.Segment = net.Segment; m.release == nil {
		if err := n.hold(m); err != nil {
			return nil, err
		}
	}
	fresh := !m.taken
	if fresh {
		if err := n.take(ctx, m, net); err != nil {
			return nil, err
		}
	}
	if fresh || m.fault != nil {
		if err := n.save(); err != nil { // first, so that a crash leaves no unrecorded interface
			return nil, err
		}
	}
	done, err := n.host.admit(ctx, m.Segment, n.macOf(m), m.Addresses, m.Names)
	if err != nil {
		return nil, err
	}
	n.admitted = append(n.admitted, done)
	if n.host.Bridge == nil {
		err = (&rootless.Presence{Host: m.stack}).SetAddresses(m.Addresses)
	} else if err = n.passLinks(); err == nil {
		warnings, err = n.host.Bridge.EnsureHostLink(n.linkOf(m))
	}
	if errors.Is(err, netlink.ErrConflict) {
		err = api.Invalid(fmt.Sprintf("this host cannot join the network %s, because another of its interfaces is in the subnet %s; "+
			"create the network with another --subnet", net.Name, net.Subnet))
	}
	if err == nil && (fresh || m.fault != nil) {
		err = n.register(ctx, m)
	}
	return warnings, err
}

func (n *Networks) hold(m *membership) error {
	segment, release, err := n.host.Ports.Hold(m.Segment)
	if err != nil {
		return err
	}
	if m.release = release; n.host.Bridge == nil {
		m.stack = segment.(*rootless.Segment).Presence.Host
	}
	return nil
}

// take allocates an address in each of the network's subnets, if possible the earlier one. The addresses stay pinned until leave.
func (n *Networks) take(ctx context.Context, m *membership, net networks.Network) error {
	subnets := n.host.Subnets
	if subnets == nil {
		return api.Invalid("this host allocates no addresses, so it cannot join the network " + net.Name)
	}
	limited, cancel := context.WithTimeout(ctx, exposeTimeout)
	defer cancel()
	var held map[netip.Prefix]string
	if _, inherits := n.inherited.Load(m); inherits {
		held = subnets.Holders(ctx, m.Addresses)
	}
	var got []netip.Prefix
	for _, s := range net.Subnets() {
		var err error
		p := runtime.InSubnet(m.Addresses, s.Prefix)
		if held[p] == "" || p.Masked() != s.Prefix || len(n.host.Ports.At(p.Addr())) > 0 {
			p, err = subnets.TakeAgain(limited, ports.Plugin, s.Prefix, s.Range, m.Addresses)
		}
		if err != nil {
			subnets.Unpin(got...)
			return errors.Join(ports.UserError(err), subnets.Free(ctx, got...))
		}
		got = append(got, p)
		attach.NameHolders(ctx, n.host.Addresses, subnets, map[netip.Prefix]string{p: OwnerID})
	}
	n.host.Names.UnregisterNames(ctx, OwnerID, runtime.Remove(m.Addresses, got))
	m.Addresses, m.taken = got, true
	return nil
}

// leave removes the host's interface, names and addresses. m remembers the addresses for its return.
func (n *Networks) leave(ctx context.Context, m *membership) (err error) {
	switch {
	case n.host.Bridge != nil && m.Segment != 0:
		err = n.host.Bridge.RemoveHostLink(m.Segment)
	case m.stack != nil:
		err = (&rootless.Presence{Host: m.stack}).SetAddresses(nil)
	}
	n.host.Names.UnregisterNames(ctx, OwnerID, m.Addresses)
	if _, inherited := n.inherited.LoadAndDelete(m); inherited || m.taken {
		n.host.Subnets.Unpin(m.Addresses...)
		err = errors.Join(err, n.host.Subnets.Free(ctx, m.Addresses...))
	}
	if m.release != nil {
		m.release()
	}
	m.Segment, m.release, m.stack, m.taken = 0, nil, nil, false
	return errors.Join(err, n.passLinks(), n.save())
}

func (n *Networks) register(ctx context.Context, m *membership) error {
	return n.host.Names.Register(ctx, OwnerID, n.host.Names.Qualify(m.Names), m.Addresses)
}

func (n *Networks) save() error {
	return saveJSON(n.host.Store, keyNetworks, n.members, len(n.members) == 0)
}

// macOf returns the MAC address of a membership's interface. It differs from that of a segment's bridge, which has the host's.
func (n *Networks) macOf(m *membership) runtime.MAC {
	if n.host.Bridge == nil {
		return runtime.MAC(n.host.MAC)
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%x/%d", n.host.MAC, m.Segment))
	sum[0] = sum[0]&^1 | 2 // unicast, locally administered
	return runtime.MAC(sum[:6])
}

// linkOf returns a membership's interface on a host with a bridge.
func (n *Networks) linkOf(m *membership) runtime.HostLink {
	return runtime.HostLink{Segment: m.Segment, MAC: n.macOf(m), Addresses: m.Addresses, Open: m.Exposed, Forwards: m.served}
}

// passLinks writes the rules for the host's interfaces.
func (n *Networks) passLinks() error {
	if n.host.Bridge == nil {
		return nil
	}
	var links []runtime.HostLink
	for _, name := range slices.Sorted(maps.Keys(n.members)) {
		if m := n.members[name]; m.Segment != 0 {
			links = append(links, n.linkOf(m))
		}
	}
	return n.host.Bridge.PassHostLinks(links)
}

// publish updates the view, and tells the policy and the services of a change.
func (n *Networks) publish() {
	var view []joined
	for _, name := range slices.Sorted(maps.Keys(n.members)) {
		m := n.members[name]
		one := joined{Interface: api.Interface{ID: OwnerID, Name: OwnerID, Network: name, Segment: m.Segment}, exposed: m.Exposed}
		switch {
		case m.fault == nil && m.taken:
			one.Addresses, one.stack, one.MAC = m.Addresses, m.stack, n.macOf(m).String()
		case m.fault != nil && (m.Exposed || m.served):
			one.problem = fmt.Sprintf("this host waits to join the network %s: %v", name, m.fault)
		}
		view = append(view, one)
	}
	same := func(a, b joined) bool { return a.stack == b.stack && slices.Equal(a.Addresses, b.Addresses) }
	changed := !slices.EqualFunc(n.list(), view, same)
	if n.view.Store(&view); changed {
		queue.Wake(n.host.Services.kick)
	}
	n.host.record()
	for _, done := range n.admitted {
		done()
	}
	n.admitted = nil
}

// list returns the memberships. It never blocks.
func (n *Networks) list() []joined {
	if view := n.view.Load(); view != nil {
		return *view
	}
	return nil
}

// at returns the membership whose subnets have an address, or the zero value.
func (n *Networks) at(a netip.Addr) joined {
	for _, j := range n.list() {
		if within(j.Addresses, a) {
			return j
		}
	}
	return joined{}
}

// Shows reports whether the host is exposed in the separate network that has an address.
func (n *Networks) Shows(a netip.Addr) bool { return n.at(a).exposed }

// interfaces returns the host's interfaces in separate networks.
func (n *Networks) interfaces() (list []api.Interface) {
	for _, j := range n.list() {
		if len(j.Addresses) > 0 {
			list = append(list, j.Interface)
		}
	}
	return list
}

func (n *Networks) member(name string) *membership {
	n.members[name] = cmp.Or(n.members[name], &membership{})
	return n.members[name]
}

// expose joins a network until hide, and registers names for the host's addresses there. It changes nothing if it fails.
func (n *Networks) expose(ctx context.Context, name string, names []string) (reply api.AttachReply, err error) {
	err = n.locked(ctx, func() (err error) {
		m := n.member(name)
		m.Withdrawn = nil
		was, had := m.Exposed, m.Names
		m.Exposed, m.Names = true, slices.Compact(slices.Sorted(slices.Values(slices.Concat(had, names))))
		if reply.Warnings, err = n.sync(ctx, name); err == nil {
			reply.Addresses, err = m.Addresses, cmp.Or(n.save(), n.register(ctx, m))
		}
		if err != nil {
			m.Exposed, m.Names = was, had
			_, _ = n.sync(context.WithoutCancel(ctx), name) // syncAll tries again
		}
		return err
	})
	return reply, err
}

// hide undoes expose, and returns the addresses. The host stays in the network while a service or an open connection needs it.
func (n *Networks) hide(ctx context.Context, name string) (addresses []netip.Prefix, err error) {
	err = n.locked(ctx, func() error {
		m := n.members[name]
		if m == nil {
			_, err := n.host.network(name)
			return err
		}
		if m.taken {
			addresses = m.Addresses
		}
		n.host.Names.UnregisterNames(ctx, OwnerID, m.Addresses)
		m.Exposed, m.Names = false, nil
		m.visits.Lock()
		m.visits.last = time.Time{}
		m.visits.Unlock()
		if _, err := n.sync(ctx, name); err != nil && n.members[name] == nil {
			return err
		}
		return n.save()
	})
	return addresses, err
}

// visit keeps the host in a network until ctx ends, and for visitLinger after that.
func (n *Networks) visit(ctx context.Context, name string) error {
	return n.locked(ctx, func() error {
		m := n.member(name)
		m.countVisit(1)
		context.AfterFunc(ctx, func() { m.countVisit(-1) })
		if m.taken && m.fault == nil {
			return nil
		}
		_, err := n.sync(ctx, name)
		return err
	})
}

// serve says into which networks services lead. It returns the error of each network that the host is not in.
func (n *Networks) serve(ctx context.Context, names map[string]bool) (faults map[string]error, err error) {
	faults = map[string]error{}
	err = n.locked(ctx, func() error {
		for name := range names {
			n.member(name)
		}
		for name, m := range n.members {
			if m.served != names[name] {
				m.served = names[name]
				_, _ = n.sync(ctx, name) // it sets the fault
			}
			faults[name] = m.fault
		}
		return nil
	})
	return faults, err
}

// restore joins the networks of the previous run. serve must have been called.
func (n *Networks) restore(ctx context.Context) error {
	return n.locked(ctx, func() error { n.syncAll(ctx); return nil })
}

func masked(addresses []netip.Prefix) (subnets []netip.Prefix) {
	for _, p := range addresses {
		subnets = append(subnets, p.Masked())
	}
	return subnets
}

// within reports whether one of the subnets has an address.
func within(subnets []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(subnets, func(p netip.Prefix) bool { return p.Contains(a) })
}
