package containers

import (
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/enginenets"
	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/docker"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/plugin"
	"weave.example/weave/runtime/proxy"
	"weave.example/weave/runtime/shim"
)

const (
	// networksTimeout is how long a launch waits for Docker's networks to be created.
	networksTimeout = 5 * time.Second
	// withdrawTimeout is how long a stop waits for Docker to remove unused networks.
	withdrawTimeout = 3 * time.Second
)

// StartNetworks starts the driver for Docker's networks. It must be called before Engines.Run.
func (cs *Containers) StartNetworks(ctx context.Context, g *errgroup.Group) {
	l := cs.engine(config.EngineDocker)
	if len(cs.Cfg.Plugin.Sockets) == 0 || cs.Addresses == nil || l == nil {
		return
	}
	engine, ok := l.client.(*docker.Engine)
	if !ok {
		return
	}
	log := cs.Log.With("part", "networks")
	nets := enginenets.Open(enginenets.Config{
		Range: cs.Cfg.Addresses.Range, Default: cs.Cfg.Addresses.DefaultSubnet, Subnets: cs.Subnets,
		Wiring: dockerPorts{cs, ctx, g}, Catalogue: cs.Catalogue, Engine: engine, Drivers: cs.Cfg.Plugin.Drivers,
		Overlap: hostRoute, SetAside: cs.Bridge.SetAside, Store: cs.Store, Log: log,
	})
	cs.networks.Store(nets)
	cs.ReportUse()
	expected := cs.dockerExpected(l)
	if expected {
		cs.serveNetworks(ctx, g, nets, log)
	}
	g.Go(func() error {
		select {
		case <-ctx.Done():
			return nil
		case <-l.reached:
		}
		if !expected {
			cs.serveNetworks(ctx, g, nets, log)
		}
		cs.Store.Keep(store.Save{Key: keyDockerSeen, Value: []byte{1}})
		if err := cs.writeDockerNote(); err != nil {
			log.Warn("cannot record that Docker uses weave; 'weave reset' may not find Docker's networks", "err", err)
		}
		g.Go(func() error { cs.stranded.watch(ctx, engine, l.connects); return nil })
		return nets.Follow(ctx)
	})
}

// writeDockerNote records Docker's endpoint and the driver's settings, so that a reset can find this daemon's networks.
func (cs *Containers) writeDockerNote() error {
	text, _ := json.Marshal(config.DockerNote{Endpoint: cs.Cfg.Engines.Docker, Plugin: cs.Cfg.Plugin}) // cannot fail
	return shim.Replace(cs.Cfg.Paths.DockerNote(), func(temp string) error { return os.WriteFile(temp, text, 0o600) })
}

// keyDockerSeen is set in the state file once Docker has been reached. After a boot Docker looks for its driver before it answers requests,
// so the driver must not wait for Docker.
const keyDockerSeen = "docker/seen"

// dockerExpected reports whether Docker is running or is expected to start.
func (cs *Containers) dockerExpected(l *engine) bool {
	_, seen := cs.Store.Get(keyDockerSeen)
	path, isUnix := strings.CutPrefix(l.endpoint, "unix://")
	return seen || !cs.Cfg.Engines.Auto || isUnix && listens(path)
}

// serveNetworks opens the driver's sockets. They stay open briefly after ctx ends, because Docker calls the driver while it removes unused
// networks.
func (cs *Containers) serveNetworks(ctx context.Context, g *errgroup.Group, nets *enginenets.Nets, log *slog.Logger) {
	var sockets []net.Listener
	for _, path := range cs.Cfg.Plugin.Sockets {
		l, err := plugin.Listen(path)
		if err != nil {
			log.Warn("cannot open the plugin socket; Docker will not find weave's network driver", "socket", path, "err", err)
			continue
		}
		sockets = append(sockets, l)
	}
	if len(sockets) == 0 {
		return
	}
	serving, end := context.WithCancel(context.WithoutCancel(ctx))
	g.Go(func() error {
		<-ctx.Done()
		defer end()
		limited, cancel := context.WithTimeout(serving, withdrawTimeout)
		defer cancel()
		nets.Withdraw(limited)
		return nil
	})
	g.Go(func() error {
		server := plugin.New(nets, log)
		server.Refused = cs.stranded.suspect
		err := server.Run(serving, sockets...)
		if cs.Cfg.LeavesNetworks != nil && nets.HasNetworks() {
			cs.Cfg.LeavesNetworks()
		}
		return err
	})
}

// hostRoute returns a route of the host that overlaps p, or "". Routes of weave's bridge count too.
func hostRoute(p netip.Prefix) string {
	r, found, err := netlink.Overlapping(p, "\x00")
	if err != nil || !found {
		return ""
	}
	return r.Prefix.String()
}

// AwaitNetworks waits until a running Docker has its networks, so that they can be used as soon as launch returns.
func (cs *Containers) AwaitNetworks(ctx context.Context) {
	nets, l := cs.networks.Load(), cs.engine(config.EngineDocker)
	if nets == nil {
		return
	}
	if path, isUnix := strings.CutPrefix(l.endpoint, "unix://"); isUnix && !listens(path) {
		return
	}
	select {
	case <-nets.Synced:
	case <-ctx.Done():
	case <-time.After(networksTimeout):
	}
}

// createNetwork handles a network creation that the proxy intercepted. It returns a network's ID, or "" to pass the request to Docker.
func (cs *Containers) createNetwork(ctx context.Context, n proxy.NewNetwork) (id string, err error) {
	nets := cs.networks.Load()
	switch {
	case nets == nil:
		return "", nil
	case n.Compose && cs.Cfg.Plugin.Compose:
		return nets.Provide(ctx, n.Network)
	}
	var subnets []string
	for _, s := range n.Subnets {
		subnets = append(subnets, s.Prefix.String())
	}
	return nets.AdoptExisting(ctx, n.Name, n.Driver, subnets), nil
}

// StartSwarm starts the driver for a swarm's networks. Docker reaches it only through the managed plugin, which relays the requests.
func (cs *Containers) StartSwarm(ctx context.Context, g *errgroup.Group) {
	if cs.Cfg.Rootless || cs.engine(config.EngineDocker) == nil {
		return
	}
	log := cs.Log.With("part", "swarm")
	swarm := enginenets.OpenSwarm(enginenets.SwarmConfig{
		Catalogue: cs.SwarmCatalogue, Wiring: dockerPorts{cs, ctx, g}, Store: cs.Store, Log: log,
	})
	l, err := plugin.Listen(filepath.Join(cs.Cfg.Paths.Run, config.SwarmSocket))
	if err != nil {
		log.Warn("cannot open the swarm plugin's socket; swarm networks will not work", "err", err)
		return
	}
	g.Go(func() error { return swarm.Run(ctx) })
	g.Go(func() error { return plugin.New(swarm, log).Run(ctx, l) })
	if engine, ok := cs.engine(config.EngineDocker).client.(*docker.Engine); ok {
		v := virtual{swarm: swarm, engine: engine, ports: cs.Ports, host: cs.Bridge, log: log, networks: map[string][]runtime.VirtualService{}, applied: map[string][]runtime.VirtualService{}}
		g.Go(func() error { return v.run(ctx) })
	}
}
