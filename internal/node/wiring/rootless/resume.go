package rootless

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"weave.example/weave/runtime"
	"weave.example/weave/stack"
	"weave.example/weave/tun"
)

// Resume opens the interfaces of an earlier daemon, for package ports. It takes them from that daemon's keeper, and enters only the
// namespaces of the others.
func (h *Wiring) Resume(ctx context.Context, wanted []runtime.Attachment) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var missing []runtime.Attachment
	for _, a := range wanted {
		a.MTU = a.FitMTU(h.mtu)
		if !isGone(a.Target) && !h.inherit(a) {
			missing = append(missing, a)
		}
	}
	_ = h.reopen(ctx, missing) // Reconcile tries again
	// Traffic returns at once. Flooding it to hundreds of TAPs would delay the replies, from which the switch learns, for seconds.
	for _, tap := range h.taps {
		h.dp.Learn(tap.port, stack.MAC(tap.at.MAC))
	}
}

// inherit adds the interface that the previous daemon's keeper has, and reports whether it did. h.mu must be held.
func (h *Wiring) inherit(a runtime.Attachment) bool {
	left, found := h.keeper.Take(keyOf(a))
	if !found {
		return false
	}
	device, err := tun.FromFile(left.FDs[0]) // fails if the container has deleted the interface
	if err != nil {
		return false
	}
	tap, err := newTap(a)
	if err != nil {
		_ = device.Close()
		return false
	}
	tap.device = device
	tap.inherited = true
	return h.add(tap) == nil
}

// reopen creates or opens interfaces in their namespaces. h.mu must be held.
func (h *Wiring) reopen(ctx context.Context, list []runtime.Attachment) error {
	taps := make([]*containerTap, len(list))
	errs := make([]error, len(list))
	var calls sync.WaitGroup // all at once, so that they share children
	for i, a := range list {
		calls.Go(func() { taps[i], _, errs[i] = h.makeTap(ctx, a) })
	}
	calls.Wait()
	for i, tap := range taps {
		if errs[i] == nil {
			errs[i] = h.add(tap)
		}
		if errs[i] != nil {
			h.unopened[list[i].Target.ID] = true
			errs[i] = fmt.Errorf("reconcile %s: %w", list[i].Target, errs[i])
		}
	}
	return errors.Join(errs...)
}

// Reconcile implements ports.Wiring. It repairs the interfaces that Resume has inherited, and opens those that are still missing.
func (h *Wiring) Reconcile(ctx context.Context, wanted []runtime.Attachment) (lost []runtime.Attachment, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.repair(ctx, wanted)
	var missing []runtime.Attachment
	for _, a := range wanted {
		switch {
		case h.living(a.Target.ID) != nil:
		case isGone(a.Target):
			lost = append(lost, a)
		default:
			a.MTU = a.FitMTU(h.mtu)
			missing = append(missing, a)
		}
	}
	return lost, h.reopen(ctx, missing)
}

// repair configures the inherited interfaces. It closes those for which that fails, as it does if the container has renamed one. h.mu must
// be held.
func (h *Wiring) repair(ctx context.Context, wanted []runtime.Attachment) {
	errs := make([]error, len(wanted))
	var taps []*containerTap
	for _, a := range wanted {
		if tap := h.living(a.Target.ID); tap != nil && tap.inherited {
			taps = append(taps, tap)
		}
	}
	var calls sync.WaitGroup
	for i, tap := range taps {
		tap.inherited = false
		calls.Go(func() { _, _, errs[i] = h.children.call(ctx, tap.watch.PID(), h.wireRequest(tap.at)) })
	}
	calls.Wait()
	for i, tap := range taps {
		if errs[i] != nil && ctx.Err() == nil {
			h.release(tap.at.Target.ID, true)
		}
	}
}
