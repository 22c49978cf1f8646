package containers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/node/ports"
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

// dockerPorts implements enginenets.Wiring.
type dockerPorts struct {
	*Containers
	ctx context.Context // for work that continues after Lease has returned
	g   *errgroup.Group
}

func (w dockerPorts) Reserve(e ports.Endpoint, mac runtime.MAC) error {
	defer w.ReportUse()
	return w.Ports.Reserve(ports.Request{Owner: e.ID, MAC: mac, Endpoint: e})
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
	r := ports.Request{Owner: p.ID, MAC: p.MAC, Endpoint: p.Endpoint, Segment: segment, Addresses: p.Endpoint.Addresses, Options: options}
	if r.Endpoint.Sandbox = sandbox; segment == 0 {
		r.Addresses = w.Cfg.Addresses.Dual(r.Addresses)
	}
	// dockerd fails if a route already exists, so it gets the routes of a container's first interface only. Ports.Moved adds the others.
	t, _ := w.Resolve(sandbox)
	if w.mustStartAlone(ctx, r.Endpoint, t) {
		return j, errStartsAlone
	}
	previewed := w.preview(p.Endpoint)
	if w.ownerOf(t) == "" && !slices.ContainsFunc(w.Ports.Endpoints(), func(o ports.Port) bool { return o.Endpoint.Sandbox == sandbox }) {
		j.Routes = w.routes(!options.NoMulticastRoute)
	}
	if j.Move, err = w.Ports.Lease(ctx, r); err != nil {
		return j, UserError(err)
	}
	previewed()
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
	w.enter(p, t)
	free, to := j.Move, ports.Placement{Routed: slices.Contains(j.Routes, runtime.ServiceRange())}
	w.g.Go(func() error {
		if placed, ok := w.awaitSandbox(w.ctx, p, free, to); ok {
			w.announceMoved(w.ctx, placed, p.MAC)
		}
		return nil
	})
	return j, nil
}

// enter intercepts the queries in the namespace of a leased port, if that namespace exists. The container is not known yet.
func (cs *Containers) enter(p ports.Port, t runtime.Target) {
	if !t.ID.IsZero() && !cs.Cfg.Engines.WithoutDNS && p.Endpoint.Driver != ports.Swarm {
		cs.Ports.Enter(p.Endpoint.ID, t)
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
	defer w.previews.Delete(id)
	return w.ReleasePort(w.ctx, id)
}

// assignEndpoints assigns Docker's ports to a running container and registers its names. Docker does not reveal the container earlier.
func (cs *Containers) assignEndpoints(ctx context.Context, c runtime.Container) error {
	for _, e := range c.Endpoints {
		if p, ours := cs.Ports.Endpoint(e.ID); ours && !p.Unwired {
			if err := cs.assign(ctx, c, e, p); err != nil {
				return err
			}
		}
	}
	return nil
}

// assign does the work of assignEndpoints for the port p of an endpoint.
func (cs *Containers) assign(ctx context.Context, c runtime.Container, e runtime.Endpoint, p ports.Port) error {
	t, err := cs.resolvePID(c.PID)
	if err != nil {
		return err
	}
	cs.identify(c)
	if cs.canReturn(c, p.Endpoint) {
		cs.keep(c.ID, p.Endpoint.Addresses)
	}
	named := c
	named.Aliases = cs.endpointAliases(c, e, p)
	names := cs.namesOf(named)
	p.ID = c.ID
	done, err := cs.admit(ctx, p, &c, names)
	if err != nil {
		return err
	}
	defer done()
	if now, ours := cs.Ports.Endpoint(e.ID); !ours || now.Unwired { // it has left the network meanwhile
		return nil
	}
	cs.Ports.Assign(e.ID, c.ID)
	cs.enter(p, t)
	if _, err := cs.Ports.Moved(ctx, e.ID, ports.Placement{Target: t}); err != nil {
		return err
	}
	if r, _ := cs.recordOf(c.ID); cs.usesNames(c, r) {
		cs.Ports.TakeQueries(e.ID) // an earlier daemon may have left them alone
	} else if err := cs.Ports.LeaveQueries(ctx, t); err != nil {
		return err
	}
	return cs.register(ctx, c.ID, &named, names, p.Addresses)
}

// endpointAliases returns a container's aliases in the network of e, whose port is p. They include its name if it is registered under its
// host name. An imported network keeps its short aliases to Docker, as it did before.
func (cs *Containers) endpointAliases(c runtime.Container, e runtime.Endpoint, p ports.Port) []string {
	aliases := slices.DeleteFunc(slices.Clone(e.Aliases), func(alias string) bool { return cs.inLocalNetwork(p) && !strings.Contains(alias, ".") })
	r, _ := cs.recordOf(c.ID)
	for _, name := range cs.ownNames(runtime.Container{Name: c.Name, Labels: c.Labels}) {
		if !cs.sameName(name, cs.ownName(c, r)) && !cs.hasName(aliases, name) {
			aliases = append(aliases, name)
		}
	}
	return aliases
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
		if to.Target.ID.IsZero() {
			found, err := cs.Resolve(p.Endpoint.Sandbox)
			if err != nil {
				continue
			}
			to.Target = found
			cs.enter(p, found) // dockerd has yet to start its name server and to move the interfaces
		}
		if netlink.HasLink(free) { // not moved yet; the steps below would delay dockerd
			continue
		}
		there, err := cs.Ports.Moved(ctx, p.Endpoint.ID, to)
		if err != nil {
			cs.Log.Info("cannot inspect a Docker endpoint; trying again when its container runs", "err", err)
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
		cs.Log.Debug("cannot announce a container's addresses", "target", t.Text, "err", err)
	}
}
