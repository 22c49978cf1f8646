package docker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/node/containers"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/wait"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/plugin"
	"weave.example/weave/stack/policy"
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
	ctx context.Context // for work that continues after Lease has returned
	g   *errgroup.Group
}

func (w wiring) ReportUse() { w.Containers.ReportUse() }

func (w wiring) Reserve(e ports.Endpoint, mac runtime.MAC) error {
	defer w.Containers.ReportUse()
	return w.Ports.Reserve(ports.Request{Owner: e.ID, MAC: mac, Endpoint: e})
}

// Lease creates the interface that dockerd moves into a container. dockerd may call before the namespace exists.
func (w wiring) Lease(ctx context.Context, id, sandbox string, segment uint16, options runtime.NetworkOptions) (j plugin.Joined, err error) {
	p, known := w.Ports.Endpoint(id)
	if !known {
		return j, fmt.Errorf("weave does not know the endpoint %s: start the container again, or connect it to the network again", id)
	}
	if p.Endpoint.Driver == ports.Swarm && w.Cfg.Engines.NoMulticastRoute { // the managed plugin's WEAVE_MULTICAST=0
		options.NoMulticastRoute = true
	}
	r := ports.Request{Owner: p.ID, MAC: p.MAC, Endpoint: p.Endpoint, Segment: segment, Addresses: p.Endpoint.Addresses, Options: options}
	if r.Endpoint.Sandbox = sandbox; segment == 0 {
		r.Addresses = w.Cfg.Addresses.Dual(r.Addresses)
	}
	// dockerd fails if a route already exists, so it gets the routes of a container's first interface only. Ports.Moved adds the others.
	t, _ := w.Resolve(sandbox)
	if w.mustStartAlone(ctx, r.Endpoint, t) {
		w.stranded.putOff.Store(true)
		return j, errStartsAlone
	}
	previewed := w.preview(p.Endpoint)
	if w.Ports.OwnerIn(t) == "" && !slices.ContainsFunc(w.Ports.Endpoints(), func(o ports.Port) bool { return o.Endpoint.Sandbox == sandbox }) {
		j.Routes = w.Containers.Routes(!options.NoMulticastRoute)
	}
	if j.Move, err = w.Ports.Lease(ctx, r); err != nil {
		return j, containers.UserError(err)
	}
	previewed()
	if c, ok := w.previews.Load(id); ok && p.Endpoint.Driver.HasNames() {
		if err := w.Containers.ClaimService(ctx, c.(runtime.Container), segment); err != nil {
			return j, errors.Join(err, w.Leave(w.ctx, "", id))
		}
	}
	done, err := w.Admit(ctx, policy.Endpoint{ID: id}) // the port has all that is known
	if err == nil {
		done()
	}
	if ctx.Err() != nil { // dockerd has given up
		return j, errors.Join(ctx.Err(), w.Leave(w.ctx, "", id))
	}
	if p, known = w.Ports.Endpoint(id); !known { // it was removed meanwhile
		return j, nil
	}
	// Since Docker 28 the namespace exists by now, and dockerd waits. Earlier versions create it after Join.
	w.Containers.EnterPort(p, t)
	free, to := j.Move, ports.Placement{Routed: slices.Contains(j.Routes, runtime.ServiceRange())}
	w.g.Go(func() error {
		if placed, ok := w.awaitSandbox(w.ctx, p, free, to); ok {
			w.announceMoved(w.ctx, placed, p.MAC)
		}
		return nil
	})
	return j, nil
}

// Leave and DeleteEndpoint finish even if dockerd stops waiting, because dockerd does not retry them.
func (w wiring) Leave(_ context.Context, _, id string) error {
	p, err := w.Ports.Reclaim(w.ctx, id)
	w.Names.UnregisterNames(w.ctx, p.OwnerID(), p.Addresses)
	return err
}

func (w wiring) DeleteEndpoint(_ context.Context, _, id string) error {
	defer w.previews.Delete(id)
	return w.Containers.ReleasePort(w.ctx, id)
}

// awaitSandbox configures a leased interface as soon as dockerd has moved it, and returns its namespace. It polls, because the container is
// reported only after its program has started. free is the interface's name before the move.
func (d *Part) awaitSandbox(ctx context.Context, p ports.Port, free string, to ports.Placement) (t runtime.Target, ok bool) {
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
			found, err := d.Resolve(p.Endpoint.Sandbox)
			if err != nil {
				continue
			}
			to.Target = found
			d.Containers.EnterPort(p, found) // dockerd has yet to start its name server and to move the interfaces
		}
		if netlink.HasLink(free) { // not moved yet; the steps below would delay dockerd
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

// announceMoved announces the addresses of an interface that an engine has moved into a container, because they may just have been on
// another host. It announces twice, as RFC 5227 (section 2.3) requires.
func (d *Part) announceMoved(ctx context.Context, t runtime.Target, mac runtime.MAC) {
	err := d.Bridge.AnnounceIn(t, mac)
	if err == nil && wait.Sleep(ctx, announceInterval) {
		err = d.Bridge.AnnounceIn(t, mac)
	}
	if err != nil {
		d.Log.Debug("cannot announce a container's addresses", "target", t.Text, "err", err)
	}
}
