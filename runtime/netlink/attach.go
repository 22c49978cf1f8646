package netlink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	goruntime "runtime"
	"slices"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

// Attach creates the namespace's interface if necessary and adds the missing addresses. Existing addresses and routes stay. If it fails, it
// undoes its changes. The warnings report an address that overlaps a route of the host, IPv6 addresses that were refused while IPv4 ones
// work, or missing nftables rules.
func (h *Host) Attach(ctx context.Context, a runtime.Attachment) ([]string, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	warnings, err := h.attach(ctx, a)
	if err != nil {
		return nil, fmt.Errorf("attach %s: %w", a.Target, err)
	}
	return warnings, nil
}

func (h *Host) attach(ctx context.Context, a runtime.Attachment) ([]string, error) {
	if len(a.Addresses) == 0 {
		return nil, errors.New("no addresses to attach with")
	}
	if err := h.refuseHost(a.Target); err != nil {
		return nil, err
	}
	if err := h.needBridge(); err != nil {
		return nil, err
	}
	inside, err := h.enter(a.Target)
	if err != nil {
		return nil, err
	}
	defer inside.Close()
	seen, err := h.observe(inside)
	if err != nil {
		return nil, err
	}
	lowered := a.MTUWarnings(h.MTU())
	if a.MTU == 0 {
		a.MTU = h.MTU()
		if seen.Present {
			a.MTU = seen.MTU
		}
	} else {
		a.MTU, a.PortMTU = a.FitMTU(h.MTU()), h.MTU()
	}
	fresh := runtime.Remove(a.Addresses, seen.Addresses)
	a.Service, a.Segment = h.service.IsValid(), h.segment
	a.Target.ID = inside.ID
	unguarded, restore := h.GuardAttached(a, seen) // first, so that no frame passes unguarded
	a.Addresses = runtime.Add(seen.Addresses, a.Addresses)
	a.MulticastRoute = a.MulticastRoute || seen.MulticastRoute
	warnings, err := h.perform(ctx, runtime.Plan(a, h.cfg.Bridge, seen), inside, tolerance(a))
	if err != nil {
		restore()
		return warnings, err
	}
	h.NoteAddresses(a.Addresses)
	if a.Cached {
		h.cacheFlows(inside.port, cmp.Or(a.MAC, seen.MAC))
	}
	return slices.Concat(lowered, unguarded, warnings, h.overlaps(fresh)), nil
}

// tolerance returns a function that turns the failure to add an IPv6 address into a warning, if the attachment also has an IPv4 one.
func tolerance(a runtime.Attachment) func(runtime.Step, error) string {
	return func(s runtime.Step, err error) string {
		if s.Op != runtime.AddAddress || is4(s.Prefix) || !slices.ContainsFunc(a.Addresses, is4) {
			return ""
		}
		switch {
		case a.MTU < runtime.MinIPv6MTU:
			return fmt.Sprintf("address %s was not added: IPv6 needs an MTU of %d, %s has %d", s.Prefix, runtime.MinIPv6MTU, a.Target, a.MTU)
		case noIPv6(err):
			return fmt.Sprintf("address %s was not added: IPv6 is switched off in %s (%v)", s.Prefix, a.Target, err)
		}
		return ""
	}
}

func is4(p netip.Prefix) bool { return p.Addr().Is4() }

// noIPv6 reports whether err means that IPv6 is disabled (EACCES) or missing from the kernel.
func noIPv6(err error) bool {
	return errors.Is(err, unix.EACCES) || errors.Is(err, unix.EAFNOSUPPORT) || errors.Is(err, unix.EOPNOTSUPP)
}

// lacksIPv6 reports whether an address or a route for a failed with err because an interface with this MTU has no IPv6.
func lacksIPv6(mtu int, a netip.Addr, err error) bool {
	return err != nil && a.Is6() && (noIPv6(err) || mtu < runtime.MinIPv6MTU)
}

// Detach removes addresses, or all of them if addresses is nil. The interface is removed with its last address. A missing address or
// interface is not an error.
func (h *Host) Detach(ctx context.Context, t runtime.Target, addresses []netip.Prefix) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.detach(ctx, t, addresses); err != nil {
		return fmt.Errorf("detach %s: %w", t, err)
	}
	return nil
}

func (h *Host) detach(ctx context.Context, t runtime.Target, addresses []netip.Prefix) error {
	if err := h.refuseHost(t); err != nil {
		return err
	}
	inside, err := h.enter(t)
	if err != nil {
		return err
	}
	defer inside.Close()
	seen, err := h.observe(inside)
	if err != nil {
		return err
	}
	if !seen.Present { // the filter may have outlived the interface
		seen, addresses = runtime.Seen{Filter: seen.Filter, QueryRoute: seen.QueryRoute}, nil
	}
	t.ID = inside.ID
	want := runtime.Attachment{Target: t, Segment: h.segment, MTU: seen.MTU, PortMTU: seen.Port.MTU, MulticastRoute: seen.MulticastRoute, QueryRoute: seen.QueryRoute}
	want.Sites = seen.Sites
	if addresses != nil {
		want.Addresses = runtime.Remove(seen.Addresses, addresses)
		if len(want.Addresses) == len(seen.Addresses) {
			return nil
		}
	}
	warnings, err := h.perform(ctx, runtime.Plan(want, h.cfg.Bridge, seen), inside, nil)
	for _, w := range warnings {
		h.log.Warn(w, "target", t)
	}
	if err == nil {
		h.GuardDetached(t, want.Addresses)
	}
	if err != nil || len(want.Addresses) == 0 {
		return err
	}
	// If promote_secondaries could not be set, the kernel has removed a subnet's other IPv4 addresses along with its first.
	if seen, err = h.observe(inside); err != nil {
		return err
	}
	_, err = h.perform(ctx, runtime.Plan(want, h.cfg.Bridge, seen), inside, nil)
	return err
}

// Reconcile repairs the host after the daemon was down: the bridge, the uplink if it exists, and every attachment. It does not touch what
// is correct. For a leased interface that has no namespace yet, it restores only the guard.
//
// It returns the attachments whose namespace or interface is gone. It continues after a failed attachment and joins the errors. It repairs
// several namespaces at once, and releases the lock between attachments.
func (h *Host) Reconcile(ctx context.Context, wanted []runtime.Attachment) (lost []runtime.Attachment, err error) {
	if err := h.reconcileBridge(ctx, wanted); err != nil {
		return nil, fmt.Errorf("reconcile: %w", err)
	}
	uplinkErr := h.reconcileUplink(ctx)
	spaces := map[runtime.Identity][]int{} // the interfaces of a namespace share its rules, so they take turns
	for i, a := range wanted {
		spaces[a.Target.ID] = append(spaces[a.Target.ID], i)
	}
	gone, errs := make([]bool, len(wanted)), make([]error, len(wanted))
	var repairs errgroup.Group
	repairs.SetLimit(min(2*goruntime.NumCPU(), maxRepairs))
	for _, space := range spaces {
		repairs.Go(func() error {
			for _, i := range space {
				if err := ctx.Err(); err != nil {
					return err
				}
				lives, err := h.reconcileOne(ctx, wanted[i])
				gone[i], errs[i] = !lives, err
			}
			return nil
		})
	}
	ended := repairs.Wait()
	for i, a := range wanted {
		if gone[i] {
			lost = append(lost, a)
		}
	}
	return lost, errors.Join(uplinkErr, errors.Join(errs...), ended)
}

// maxRepairs limits the namespaces that Reconcile repairs at once. More would wait for the kernel's locks.
const maxRepairs = 16

// reconcileBridge ensures the bridge and rewrites the guards of its ports.
func (h *Host) reconcileBridge(ctx context.Context, wanted []runtime.Attachment) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	_ = h.GuardAll(wanted) // it reports its failure
	return h.ensureBridge(ctx)
}

// reconcileUplink joins the uplink to the bridge if the uplink exists.
func (h *Host) reconcileUplink(ctx context.Context) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.uplink == "" {
		return nil
	}
	if err := h.addUplink(ctx); !netns.IsGone(err) {
		return err
	}
	return nil
}

// reconcileOne repairs an attachment and reports whether it still exists.
func (h *Host) reconcileOne(ctx context.Context, a runtime.Attachment) (lives bool, err error) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	h.NoteAddresses(a.Addresses) // also of a namespace that cannot be entered
	// A leased interface is left alone if the engine has not moved it yet, or has moved it back.
	if a.Target.ID.IsZero() || h.isFree(a.Target.Port) {
		return h.ns.HasLink(a.Target.Port), nil
	}
	warnings, err := h.attach(ctx, a)
	for _, w := range warnings {
		h.log.Warn(w, "target", a.Target)
	}
	switch {
	case errors.Is(err, ErrNoTarget) && !h.repairPort(ctx, a):
		return false, nil
	case errors.Is(err, ErrNoTarget):
		h.log.Debug("namespace still exists, but its name is gone", "target", a.Target)
	case err != nil:
		return true, fmt.Errorf("reconcile %s: %w", a.Target, err)
	}
	return true, nil
}

// repairPort repairs the port of a namespace that can no longer be entered by its name. It reports whether the namespace still exists,
// which it does as long as the port exists.
func (h *Host) repairPort(ctx context.Context, a runtime.Attachment) bool {
	link, err := h.ns.LinkByName(a.Target.HostPort())
	if err != nil || link.Type() != "veth" {
		return false
	}
	port, err := h.port(link)
	if err != nil {
		return true
	}
	bridge := runtime.Bridge{Present: true, Up: true, Name: h.cfg.Bridge, MTU: port.MTU} // the same on both sides, so that it gets no steps
	seen := runtime.State{Bridge: bridge, Seen: map[runtime.Identity]runtime.Seen{a.Target.ID: {Port: port}}}
	steps := runtime.HostSide(runtime.Want{Bridge: bridge, Attachments: []runtime.Attachment{a}}, seen)
	if _, err := h.perform(ctx, steps, nil, nil); err != nil {
		h.log.Warn("cannot repair the host's end of a container's interface", "target", a.Target, "err", err)
	}
	return true
}

// RemovePort removes a namespace's interface on the default network, for use while no daemon runs. A missing interface is not an error.
func RemovePort(target string) error {
	t, err := Resolve(target)
	if err != nil {
		return err
	}
	h, err := Open(Config{}, nil)
	if err != nil {
		return err
	}
	defer h.Close()
	return h.ns.DeleteLink(runtime.HostVeth(t.ID))
}
