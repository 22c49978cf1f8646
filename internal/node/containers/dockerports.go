package containers

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/node/ports"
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

// dockerPorts implements enginenets.Wiring.
type dockerPorts struct {
	*Containers
	ctx context.Context // for work that continues after Lease has returned
	g   *errgroup.Group
}

func (w dockerPorts) Reserve(e ports.Endpoint, mac runtime.MAC) error {
	defer w.ReportUse()
	return w.Ports.Reserve(e, e.ID, mac)
}

// Lease creates the interface that dockerd moves into a container. dockerd may call before the namespace exists.
func (w dockerPorts) Lease(ctx context.Context, id, sandbox string, segment uint16, options runtime.NetworkOptions) (j plugin.Joined, err error) {
	p, known := w.Ports.Endpoint(id)
	if !known {
		return j, fmt.Errorf("weave does not know the endpoint %s: start the container again, or connect it to the network again", id)
	}
	if p.Endpoint.Driver == ports.Swarm && w.Cfg.Engines.NoMulticastRoute { // the managed plugin's WEAVE_MULTICAST=0
		options.NoMulticastRoute = true
	}
	p.Endpoint.Sandbox, p.Segment, p.MTU, p.MulticastRoute = sandbox, segment, options.MTU, !options.NoMulticastRoute
	if p.Addresses = p.Endpoint.Addresses; segment == 0 {
		p.Addresses = w.Cfg.Addresses.Dual(p.Addresses)
	}
	// dockerd fails if a route already exists, so it gets the routes of a container's first interface only. Ports.Moved adds the others.
	t, _ := w.Resolve(sandbox)
	if w.ownerOf(t) == "" && !slices.ContainsFunc(w.Ports.Endpoints(), func(o ports.Port) bool { return o.Endpoint.Sandbox == sandbox }) {
		j.Routes = w.routes(p.MulticastRoute)
	}
	if j.Move, err = w.Ports.Lease(ctx, p); err != nil {
		return j, UserError(err)
	}
	if ctx.Err() != nil { // dockerd has given up
		return j, errors.Join(ctx.Err(), w.Leave(w.ctx, "", id))
	}
	free, routed := j.Move, slices.Contains(j.Routes, runtime.ServiceRange())
	to := ports.Placement{Routed: routed, Resolvers: w.resolversOf(p)}
	early := routed && w.redirectEarly(t, to.Resolvers)
	w.g.Go(func() error {
		switch placed, ok := w.awaitSandbox(w.ctx, p, free, to); {
		case ok:
			if !early {
				w.forgetQueries(placed, to.Resolvers)
			}
			w.announceMoved(w.ctx, placed, p.MAC)
		case early && len(w.Ports.In(t)) == 0:
			_ = w.Bridge.UndoRedirect(t, to.Resolvers) // the namespace is usually gone
		}
		return nil
	})
	return j, nil
}

// resolversOf returns the name servers whose queries are redirected to weave in a leased port's container, until that container is known.
func (cs *Containers) resolversOf(p ports.Port) []netip.Addr {
	if cs.Cfg.Engines.WithoutDNS || p.Endpoint.Driver == ports.Swarm {
		return nil
	}
	servers, _ := cs.redirectable("nameserver "+runtime.Embedded().String(), true)
	return servers
}

// redirectEarly redirects a new container's queries while dockerd still waits for Join, and reports whether it did. dockerd starts the
// program without waiting for awaitSandbox. Before Docker 28 the namespace does not exist yet.
func (cs *Containers) redirectEarly(t runtime.Target, servers []netip.Addr) bool {
	if t.ID.IsZero() || len(servers) == 0 {
		return false
	}
	done, err := cs.Bridge.RedirectEarly(t, servers)
	if err != nil {
		cs.Log.Debug("a container's first queries may go to others", "target", t.Text, "err", err)
	}
	return done
}

// forgetQueries clears the state of queries sent before the redirection, so that their retries reach weave.
func (cs *Containers) forgetQueries(t runtime.Target, servers []netip.Addr) {
	if err := cs.Bridge.ForgetQueries(t, servers); err != nil {
		cs.Log.Debug("a container's first queries may stay with others", "target", t.Text, "err", err)
	}
}

// Leave and DeleteEndpoint finish even if dockerd stops waiting, because dockerd does not retry them.
func (w dockerPorts) Leave(_ context.Context, _, id string) error {
	p, err := w.Ports.Reclaim(w.ctx, id)
	if len(p.Addresses) > 0 {
		w.Names.UnregisterNames(w.ctx, p.OwnerID(), p.Addresses)
	}
	return err
}

func (w dockerPorts) DeleteEndpoint(_ context.Context, _, id string) error {
	return w.ReleasePort(w.ctx, id)
}

// assignEndpoints assigns Docker's ports to a running container and registers its names. Docker does not reveal the container earlier.
func (cs *Containers) assignEndpoints(ctx context.Context, c runtime.Container) error {
	for _, e := range c.Endpoints {
		p, ours := cs.Ports.Endpoint(e.ID)
		if !ours || p.Unwired {
			continue
		}
		t, err := cs.resolvePID(c.PID)
		if err != nil {
			return err
		}
		cs.identify(c)
		cs.Ports.Assign(e.ID, c.ID)
		if _, err := cs.Ports.Moved(ctx, e.ID, ports.Placement{Target: t, Resolvers: cs.resolversOf(p)}); err != nil {
			return err
		}
		if p.Endpoint.Driver == ports.Swarm || c.Labels[runtime.LabelDNS] == "false" { // only Docker knows a swarm's names
			if _, err := cs.Ports.RedirectDNS(ctx, t, nil); err != nil {
				return err
			}
		}
		c.Aliases = e.Aliases
		if err := cs.Names.Register(ctx, c.ID, cs.Names.Qualify(cs.namesOf(c)), p.Addresses); err != nil {
			return err
		}
	}
	return nil
}

// awaitSandbox configures a leased interface as soon as dockerd has moved it, and returns its namespace. It polls, because the container is
// reported only after its program has started. free is the interface's name before the move.
func (cs *Containers) awaitSandbox(ctx context.Context, p ports.Port, free string, to ports.Placement) (t runtime.Target, ok bool) {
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
		if now, _ := cs.Ports.Endpoint(p.Endpoint.ID); now.Endpoint.Sandbox == "" { // the start has failed
			return t, false
		}
		if netlink.HasLink(free) { // not moved yet; the steps below would delay dockerd
			continue
		}
		var err error
		if to.Target, err = cs.Resolve(p.Endpoint.Sandbox); err != nil {
			continue
		}
		there, err := cs.Ports.Moved(ctx, p.Endpoint.ID, to)
		if err != nil {
			cs.Log.Info("an interface of Docker's is looked at again when its container runs", "err", err)
			return t, false
		}
		if there {
			return to.Target, true
		}
	}
}

// announceMoved announces the addresses of an interface that an engine has moved into a container, because they may just have been on
// another host. It announces twice, as RFC 5227 (section 2.3) requires.
func (cs *Containers) announceMoved(ctx context.Context, t runtime.Target, mac runtime.MAC) {
	err := cs.Bridge.AnnounceIn(t, mac)
	if err == nil && sleep(ctx, announceInterval) {
		err = cs.Bridge.AnnounceIn(t, mac)
	}
	if err != nil {
		cs.Log.Debug("addresses were not announced", "target", t.Text, "err", err)
	}
}

// onlyHere reports whether weave serves the names of all of a container's networks.
func (cs *Containers) onlyHere(c runtime.Container) bool {
	return len(c.Endpoints) > 0 && !slices.ContainsFunc(c.Endpoints, func(e runtime.Endpoint) bool {
		p, _ := cs.Ports.Endpoint(e.ID)
		return p.Endpoint.Driver != ports.Docker
	})
}
