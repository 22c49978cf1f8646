package docker

import (
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/runtime/plugin"
	"weave.example/weave/runtime/proxy"
	"weave.example/weave/runtime/shim"
)

const (
	// networksTimeout is how long a launch or a request waits for Docker and the catalogue to have the same networks.
	networksTimeout = 5 * time.Second
	// withdrawTimeout is how long a stop waits for Docker to remove unused networks.
	withdrawTimeout = 3 * time.Second
)

// StartNetworks starts the driver for Docker's networks. It must be called before the engines are followed.
func (d *Part) StartNetworks(ctx context.Context, g *errgroup.Group) {
	if len(d.Cfg.Plugin.Sockets) == 0 || d.Addresses == nil || d.engine == nil {
		return
	}
	log := d.Log.With("part", "networks")
	nets := Open(Config{
		Range: d.Cfg.Addresses.Range, Default: d.Cfg.Addresses.DefaultSubnet, Subnets: d.Subnets,
		RangeTaken: d.Cfg.Addresses.Taken, Self: d.Catalogue.Self(),
		Wiring: wiring{d, ctx, g}, Catalogue: catalogue{d.Catalogue, config.EngineDocker}, Engine: d.client, Drivers: d.Cfg.Plugin.Drivers,
		Routes: netlink.RoutesBeside, SetAside: d.Bridge.SetAside, Store: d.Store, Log: log,
		Reachable: func() bool { return d.engine.Connected() && d.socket.isOpen() },
	})
	d.nets.Store(nets)
	inherited := d.Ports.Endpoints() // before the driver adds any
	expected := d.dockerExpected()
	if expected {
		d.serveNetworks(ctx, g, nets, log)
	}
	g.Go(func() error {
		select {
		case <-ctx.Done():
			return nil
		case <-d.engine.Reached():
		}
		if !expected {
			d.serveNetworks(ctx, g, nets, log)
		}
		d.Store.Keep(store.Save{Key: keyDockerSeen, Value: []byte{1}})
		_ = failure.Try(ctx, log, d.writeDockerNote, "cannot record that Docker uses weave; 'weave reset' may not find Docker's networks")
		d.releaseAbandoned(ctx, inherited)
		g.Go(func() error { d.stranded.watch(ctx, d.client, d.connects); return nil })
		return nets.Follow(ctx)
	})
}

// writeDockerNote records Docker's endpoint and the driver's settings, so that a reset can find this daemon's networks.
func (d *Part) writeDockerNote() error {
	text, _ := json.Marshal(config.DockerNote{Endpoint: d.Cfg.Engines.Docker, Plugin: d.Cfg.Plugin}) // cannot fail
	return shim.Replace(d.Cfg.Paths.DockerNote(), func(temp string) error { return os.WriteFile(temp, text, 0o600) })
}

// keyDockerSeen is set in the state file once Docker has been reached. After a boot Docker looks for its driver before it answers requests,
// so the driver must not wait for Docker.
const keyDockerSeen = "docker/seen"

// dockerExpected reports whether Docker is running or is expected to start.
func (d *Part) dockerExpected() bool {
	_, seen := d.Store.Get(keyDockerSeen)
	return seen || !d.Cfg.Engines.Auto || d.engine.Listens()
}

// serveNetworks opens the driver's sockets. They stay open briefly after ctx ends, because Docker calls the driver while it removes unused
// networks.
func (d *Part) serveNetworks(ctx context.Context, g *errgroup.Group, nets *Nets, log *slog.Logger) {
	var sockets []net.Listener
	for _, path := range d.Cfg.Plugin.Sockets {
		s := openSocket(path, log, "cannot open the plugin socket, so Docker does not find weave's network driver; "+
			"free the path, or launch weave with --plugin=false")
		if d.Bridge.Name() != config.BridgeName {
			s.yield()
		}
		sockets = append(sockets, s)
	}
	d.socket = sockets[0].(*socket)
	served := func() bool {
		return slices.ContainsFunc(sockets, func(l net.Listener) bool { return l.(*socket).isOpen() })
	}
	serving, end := context.WithCancel(context.WithoutCancel(ctx))
	g.Go(func() error {
		<-ctx.Done()
		defer end()
		if !served() { // the networks may be another driver's
			return nil
		}
		limited, cancel := context.WithTimeout(serving, withdrawTimeout)
		defer cancel()
		nets.Withdraw(limited)
		return nil
	})
	g.Go(func() error {
		_, _ = d.Releaser.Reap(ctx, "") // a container that has just stopped may want its address again; the clean-up reports a failure
		server := plugin.New(nets, log)
		server.Refused = func() {
			d.stranded.suspect()
			d.audit.refused.Store(true)
		}
		err := server.Run(serving, sockets...)
		if d.Cfg.LeavesNetworks != nil && served() && nets.HasNetworks() {
			d.Cfg.LeavesNetworks()
		}
		return err
	})
}

// AwaitNetworks waits until a running Docker has its networks, so that they can be used as soon as launch returns.
func (d *Part) AwaitNetworks(ctx context.Context) {
	nets := d.nets.Load()
	if nets == nil || d.engine.Local() && !d.engine.Listens() {
		return
	}
	select {
	case <-nets.Synced:
	case <-ctx.Done():
	case <-time.After(networksTimeout):
	}
}

// AfterCreations returns handlers that first wait for the networks that Docker has just created. `docker network create` returns before the
// driver can learn a network's name, and the next command may use that name.
func (d *Part) AfterCreations(handlers []api.Handler) (waiting []api.Handler) {
	for _, h := range handlers {
		serve := h.Serve
		h.Serve = func(ctx context.Context, decode func(any) error) (any, error) {
			if nets := d.nets.Load(); nets != nil {
				nets.awaitCreated(ctx)
			}
			return serve(ctx, decode)
		}
		waiting = append(waiting, h)
	}
	return waiting
}

// SyncNetworks implements api.SyncNetworks.
func (d *Part) SyncNetworks(ctx context.Context) error {
	if nets := d.nets.Load(); nets != nil && d.engine.Connected() {
		return nets.Sync(ctx)
	}
	return nil
}

// createNetwork handles a network creation that the proxy intercepted. It returns a network's ID, or "" to pass the request to Docker.
func (d *Part) createNetwork(ctx context.Context, n proxy.NewNetwork) (id string, err error) {
	nets := d.nets.Load()
	switch {
	case nets == nil:
		return "", nil
	case n.Compose && d.Cfg.Plugin.Compose:
		return nets.Provide(ctx, n.EngineNetwork)
	case slices.Contains(d.Cfg.Plugin.Drivers, n.Driver):
		if err := nets.checkAdded(n.EngineNetwork); err != nil {
			return "", err
		}
	}
	var subnets []string
	for _, s := range n.Subnets {
		subnets = append(subnets, s.Prefix.String())
	}
	return nets.AdoptExisting(ctx, n.Name, n.Driver, subnets), nil
}

// StartSwarm starts the driver for a swarm's networks. Docker reaches it only through the managed plugin, which relays the requests.
func (d *Part) StartSwarm(ctx context.Context, g *errgroup.Group) {
	if d.Cfg.Rootless || d.engine == nil {
		return
	}
	log := d.Log.With("part", "swarm")
	swarm := OpenSwarm(SwarmConfig{
		Catalogue: catalogue{d.Catalogue, networks.EngineSwarm}, Wiring: wiring{d, ctx, g}, Store: d.Store, Log: log,
		Faulted: d.audit.expectChange,
	})
	l := openSocket(filepath.Join(d.Cfg.Paths.Run, config.SwarmSocket), log, "cannot open the swarm plugin's socket, so swarm networks do not work")
	g.Go(func() error { return swarm.Run(ctx) })
	g.Go(func() error { return plugin.New(swarm, log).Run(ctx, l) })
	v := virtual{
		swarm: swarm, engine: d.client, ports: d.Ports, host: d.Bridge, log: log, nameOf: d.containerName,
		networks: map[string][]runtime.VirtualService{}, applied: map[string][]runtime.VirtualService{}, failed: map[string]string{},
	}
	g.Go(func() error { return v.run(ctx) })
}
