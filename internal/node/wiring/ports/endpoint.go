package ports

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// Reserve records an endpoint whose interface another program creates. It uses only the owner, the MAC address and the endpoint of r.
func (ps *Ports) Reserve(r Request) error {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := unwired(r.Endpoint, r.Owner, r.MAC)
	if err := ps.Store.Update(ps.saves(Port{}, p)); err != nil {
		return err
	}
	was, _ := ps.Endpoint(r.Endpoint.ID)
	ps.replace(was, p)
	return nil
}

func unwired(e Endpoint, ownerID string, mac runtime.MAC) Port {
	return Port{ID: ownerID, MAC: mac, Endpoint: e, Unwired: true}
}

// Lease creates the interface of an endpoint. Its FreeEnd is in the host's namespace, until Docker moves it into the container.
func (ps *Ports) Lease(ctx context.Context, r Request) error {
	p := r.Port()
	if err := check(p.Attachment); err != nil {
		return err
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	was, _ := ps.Endpoint(p.Endpoint.ID)
	l := p.lease()
	_, port := l.Names()
	p.Unwired, p.Target = false, runtime.Target{Text: port, Port: port}
	l.Guarded, l.Cached = ps.guarded(p), ps.cached(p)
	return ps.commit(was, p, func(w Wiring) error {
		_, err := w.Lease(ctx, l)
		return err
	})
}

// SetSandbox records the path of the namespace that a leased port is meant for. It returns the port, or false if that has no interface.
func (ps *Ports) SetSandbox(endpoint, path string) (Port, bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	was, known := ps.Endpoint(endpoint)
	if !known || was.Unwired {
		return was, false
	}
	now := was
	now.Endpoint.Sandbox = path
	ps.replace(was, now)
	return now, true
}

// Import records a leased port whose interface another program has created. Moved completes it.
func (ps *Ports) Import(r Request) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := r.Port()
	if _, known := ps.Endpoint(p.Endpoint.ID); !known {
		_, port := p.lease().Names()
		p.Target = runtime.Target{Text: port, Port: port}
		ps.replace(Port{}, p)
	}
}

// Placement describes where Docker has moved a leased port.
type Placement struct {
	Target runtime.Target // the namespace
	Routed bool           // Docker adds routes as well
	// Later lists the sites whose routes must wait for the next call of Moved. Docker fails if a route overlaps an interface that it adds.
	Later []runtime.Site
}

// Moved completes a leased port in its container. It returns false while Docker is still configuring the interface.
func (ps *Ports) Moved(ctx context.Context, endpoint string, to Placement) (done bool, err error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	was, known := ps.Endpoint(endpoint)
	w := ps.wiring(was.Segment)
	if !known || was.Unwired || w == nil {
		return true, nil
	}
	now := was
	if was.lacksSites {
		now.lacksSites = false
		ps.put(now)
		return true, ps.rewire(ctx, now)
	}
	if slices.ContainsFunc(ps.In(to.Target), func(p Port) bool { return p.Segment == now.Segment }) {
		return true, nil // already complete, or a second interface in one segment, which is left as Docker made it
	}
	now.Target, now.entered = inherit(to.Target, was.Target), runtime.Target{}
	if now.Target.Link, err = w.Moved(ctx, to.Target, now.Target.Port, to.Routed); err != nil || now.Target.Link == "" {
		return false, err
	}
	want := ps.desired(now)
	want.Sites = slices.DeleteFunc(slices.Clone(want.Sites), func(s runtime.Site) bool { return slices.Contains(to.Later, s) })
	now.lacksSites = len(to.Later) > 0
	warnings, err := w.Attach(ctx, want)
	if err != nil {
		return false, err
	}
	for _, text := range warnings {
		ps.Log.Warn(text, "target", to.Target.Text)
	}
	if stale, ok := ps.in(to.Target.ID, now.Segment); ok { // of an earlier namespace with the same inode
		ps.forget(stale)
	}
	ps.replace(was, now)
	return true, nil
}

// Transfer puts an endpoint's interface from a segment other than 0 into another such segment. The container keeps the interface, with its
// addresses and connections. After an error the port may be in either segment.
func (ps *Ports) Transfer(ctx context.Context, endpoint string, segment uint16) error {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	was, known := ps.Endpoint(endpoint)
	if !known || was.Segment == 0 || was.Segment == segment {
		return nil
	}
	if slices.ContainsFunc(ps.In(was.Target), func(p Port) bool { return p.Segment == segment }) {
		return fmt.Errorf("the container has an interface in segment %d already", segment)
	}
	for _, number := range []uint16{was.Segment, segment} {
		if _, err := ps.openSegment(number); err != nil {
			return err
		}
	}
	if err := ps.segments[was.Segment].Pass(was.Target, segment); err != nil {
		return err
	}
	now := was
	now.Segment = segment
	ps.replace(was, now)
	return ps.rewire(ctx, now)
}

// Assign records the container of a leased port.
func (ps *Ports) Assign(endpoint, ownerID string) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if was, known := ps.Endpoint(endpoint); known && was.ID != ownerID {
		now := was
		now.ID = ownerID
		ps.replace(was, now)
	}
}

// Reclaim removes an endpoint's interface and leaves the endpoint reserved. It returns the port as it was, or the zero Port if there was
// none.
func (ps *Ports) Reclaim(ctx context.Context, endpoint string) (Port, error) {
	return ps.unwire(ctx, endpoint, func(p Port) {
		now := unwired(p.Endpoint, endpoint, p.MAC)
		now.Endpoint.Sandbox = ""
		ps.replace(p, now)
	})
}

// Release is like Reclaim, but forgets the endpoint too.
func (ps *Ports) Release(ctx context.Context, endpoint string) (Port, error) {
	return ps.unwire(ctx, endpoint, ps.forget)
}

func (ps *Ports) unwire(ctx context.Context, endpoint string, record func(Port)) (Port, error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p, known := ps.Endpoint(endpoint)
	if !known {
		return p, nil
	}
	if err := ps.removeInterface(ctx, p); err != nil {
		return p, err
	}
	record(p)
	ps.restoreQueryRoute(ctx, p.Target)
	return p, nil
}

// removeInterface removes a port's interface from the kernel, if it has one.
func (ps *Ports) removeInterface(ctx context.Context, p Port) error {
	w := ps.wiring(p.Segment)
	if w == nil || p.Unwired {
		return nil
	}
	if !p.Unplaced() {
		if err := w.Detach(ctx, p.Target, nil); err != nil && !errors.Is(err, netlink.ErrNoTarget) {
			ps.Log.Info("cannot clean up in a container before its interface is removed", "target", p.Target.Text, "err", err)
		}
	}
	return w.RemovePort(p.Target.HostPort()) // works even if the namespace has no path any more
}

// AdoptMAC records the new MAC address of an endpoint's interface, and updates the anti-spoofing guard.
func (ps *Ports) AdoptMAC(ctx context.Context, endpoint string, mac runtime.MAC) error {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	was, known := ps.Endpoint(endpoint)
	if !known {
		return nil
	}
	now := was
	now.MAC, now.Endpoint.Reply.MAC = mac, mac.String()
	return ps.commit(was, now, func(w Wiring) error {
		_, err := w.Attach(ctx, ps.desired(now))
		return err
	})
}
