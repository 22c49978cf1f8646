package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/plugin"
)

const (
	// sandboxTimeout bounds the time from Join until dockerd has moved the interface into the container.
	sandboxTimeout = time.Minute
	sandboxPoll    = 5 * time.Millisecond
	// announceInterval is the time between the two announcements of an address.
	announceInterval = 2 * time.Second
)

// wiring implements Wiring.
type wiring struct {
	*Part
	ctx context.Context // for work that continues after a call has returned
	g   *errgroup.Group
}

func (w wiring) ReportUse() { w.Networks.ReportUse() }

func (w wiring) Alias(engineID, id string) { w.Networks.Alias(engineID, id) }

// Lease leaves the interface guarded and under the policy, as that of an unknown container. So it is safe even if this daemon misses Join.
func (w wiring) Lease(ctx context.Context, r ports.Request, from attach.Source, container string) error {
	if !w.engine.Connected() && w.engine.Local() && !w.engine.Listens() { // Join would refuse it at a higher price
		return fmt.Errorf("%w: %s; see 'weave status'", errNoAPI, w.engine.Reason())
	}
	v6 := slices.ContainsFunc(r.Endpoint.Addresses, func(p netip.Prefix) bool { return p.Addr().Is6() })
	if mtu := r.FitMTU(w.Bridge.MTU()); v6 && mtu < runtime.MinIPv6MTU { // dockerd would fail after Join
		return fmt.Errorf("IPv6 needs an MTU of %d, and this network has %d: launch weave with a larger --mtu, or use a network without --ipv6", runtime.MinIPv6MTU, mtu)
	}
	r.Owner = r.Endpoint.ID
	r.Addresses = r.Endpoint.Addresses
	if r.Segment == 0 {
		r.Addresses = w.Cfg.Addresses.Dual(r.Addresses)
	}
	if r.Endpoint.Driver == ports.Swarm && w.Cfg.Engines.NoMulticastRoute { // the managed plugin's WEAVE_MULTICAST=0
		r.Options.NoMulticastRoute = true
	}
	return w.Ways.Lease(ctx, r, from, w.recognize(ctx, r, container))
}

// HandOver may be called before the namespace exists. Part.Started makes up for whatever it cannot do.
func (w wiring) HandOver(ctx context.Context, id, sandbox string, segment uint16, options runtime.NetworkOptions) (j plugin.Joined, err error) {
	if p, _ := w.Ports.Endpoint(id); p.Unwired { // it joins again after Leave
		if err := w.Lease(ctx, ports.Request{Endpoint: p.Endpoint, MAC: p.MAC, Segment: segment, Options: options}, nil, ""); err != nil {
			w.Log.Warn("cannot create an interface; its container runs without it", "endpoint", id, "err", err)
		}
	}
	t, _ := w.Ports.Resolve(sandbox)
	first := w.Ports.OwnerIn(t) == "" && !slices.ContainsFunc(w.Ports.Endpoints(), func(o ports.Port) bool { return o.Endpoint.Sandbox == sandbox })
	p, wired := w.Ports.SetSandbox(id, sandbox)
	if !wired {
		return j, nil
	}
	if first { // dockerd fails if a route already exists. Ports.Moved adds those of further interfaces
		j.Routes = w.Bridge.LeaseRoutes(p.MulticastRoute)
	}
	if err := w.introduce(ctx, p, t); err != nil {
		return j, err
	}
	// Since Docker 28 the namespace exists by now, and dockerd waits. Earlier versions create it after Join.
	w.Ways.Enter(p, t)
	to := ports.Placement{Routed: len(j.Routes) > 0, Later: w.overlappingSites()}
	w.g.Go(func() error {
		if placed, ok := w.awaitSandbox(w.ctx, p, to); ok {
			w.announceMoved(w.ctx, placed, p.MAC)
		}
		return nil
	})
	j.Move = p.FreeEnd()
	j.Prefix = cmp.Or(w.prefixFor(ctx, p.Endpoint), options.Prefix)
	return j, nil
}

// ChosenByDocker returns the containers' addresses that neither weave nor the user has chosen.
func (d *Part) ChosenByDocker() (list []netip.Prefix) {
	for _, p := range d.Ports.Endpoints() {
		r, _ := d.Records.Get(p.OwnerID())
		if e := p.Endpoint; e.Driver == ports.Docker && e.OwnsAddresses && !slices.Contains(r.Fixed, p.Segment) {
			list = append(list, e.Addresses...)
		}
	}
	return list
}

// overlappingSites returns the sites that overlap a route of the host, and so possibly one of Docker's bridges.
func (w wiring) overlappingSites() (list []runtime.Site) {
	for _, s := range w.Ports.Sites() {
		if _, found, err := netlink.Overlapping(s.Subnet, w.Bridge.Name()); found || err != nil {
			list = append(list, s)
		}
	}
	return list
}

// Leave and DeleteEndpoint finish even if dockerd stops waiting, because dockerd does not retry them.
func (w wiring) Leave(_ context.Context, _, id string) error {
	w.leaveHosts(id)
	w.Ways.Return(w.ctx, id)
	p, err := w.Ports.Reclaim(w.ctx, id)
	w.Names.UnregisterNames(w.ctx, p.OwnerID(), p.Addresses)
	w.outlets.update(p.Endpoint.Sandbox)
	return err
}

func (w wiring) DeleteEndpoint(_ context.Context, _, id string) error {
	defer w.Records.DeletePreview(id)
	defer queue.Wake(w.audit.due) // its container may be leaving on purpose
	w.Ways.Return(w.ctx, id)
	return w.Releaser.Release(w.ctx, id)
}

// releaseAbandoned releases those of an earlier daemon's endpoints that are in no known container, and that dockerd has deleted meanwhile.
// Their containers need the addresses for the next start. Docker may have returned an interface to the host until this daemon took the
// driver's socket.
func (d *Part) releaseAbandoned(ctx context.Context, inherited []ports.Port) {
	for _, p := range inherited {
		e := p.Endpoint
		if e.Driver != ports.Docker || d.handedOver(e.ID) && p.FreeEnd() == "" && !p.Starting() {
			continue
		}
		if _, err := d.client.Preview(ctx, e.Network, e.ID); errors.Is(err, runtime.ErrNoContainer) {
			d.releaseDeleted(ctx, e)
		}
	}
}

// releaseDeleted makes up for the calls about an endpoint that Docker has deleted without this daemon.
func (d *Part) releaseDeleted(ctx context.Context, e ports.Endpoint) {
	w := wiring{Part: d, ctx: ctx}
	err := errors.Join(w.Leave(ctx, e.Network, e.ID), w.DeleteEndpoint(ctx, e.Network, e.ID), d.Subnets.Free(ctx, e.Addresses...))
	if err != nil {
		d.Log.Info("cannot release the endpoint that Docker has deleted; its address stays in use", "endpoint", e.ID, "err", err)
	}
}

// awaitSandbox configures a leased interface as soon as dockerd has moved it, and returns its namespace. It polls, because the container is
// reported only after its program has started.
func (d *Part) awaitSandbox(ctx context.Context, p ports.Port, to ports.Placement) (t runtime.Target, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, sandboxTimeout)
	defer cancel()
	look := time.NewTicker(sandboxPoll)
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return t, false
		case <-look.C:
		}
		if now, _ := d.Ports.Endpoint(p.Endpoint.ID); now.Endpoint.Sandbox == "" { // the start has failed
			return t, false
		}
		if to.Target.ID.IsZero() {
			found, err := d.Ports.Resolve(p.Endpoint.Sandbox)
			if err != nil {
				continue
			}
			to.Target = found
			d.Ways.Enter(p, found) // dockerd has yet to start its name server and to move the interfaces
		}
		if p.FreeEnd() != "" { // not moved yet; the steps below would delay dockerd
			continue
		}
		there, err := d.Ports.Moved(ctx, p.Endpoint.ID, to)
		if err != nil {
			d.Log.Info("cannot inspect a Docker endpoint; trying again when its container runs", "err", err)
			return t, false
		}
		if there {
			return to.Target, true
		}
	}
}

// announceMoved announces the addresses of an interface that an engine has moved into a container, because they may just have had
// another MAC address. It announces twice, as RFC 5227 (section 2.3) requires.
func (d *Part) announceMoved(ctx context.Context, t runtime.Target, mac runtime.MAC) {
	err := d.Bridge.AnnounceIn(t, mac)
	if err == nil && wait.Sleep(ctx, announceInterval) {
		err = d.Bridge.AnnounceIn(t, mac)
	}
	if err != nil {
		d.Log.Debug("cannot announce a container's addresses", "target", t.Text, "err", err)
	}
}
