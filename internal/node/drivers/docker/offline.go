package docker

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/runtime"
	dockerd "weave.example/weave/runtime/docker"
	"weave.example/weave/runtime/plugin"
)

// KeptNetwork is a network that a reset leaves in Docker because it has containers.
type KeptNetwork struct {
	Name       string
	Containers []string
	NeedsUs    bool // weave is the network's driver
}

// Reset removes the networks of weave's drivers from Docker, and docker_gwbridge if weave created it. It stops a running StandIn. It
// does nothing while another daemon serves as the driver, because the networks belong to that daemon.
func Reset(ctx context.Context, note config.DockerNote) (kept []KeptNetwork, err error) {
	engine, err := dockerd.Open(config.EngineDocker, note.Endpoint)
	if err != nil {
		return nil, err
	}
	defer engine.Close()
	sockets, err := listenAsDriver(note.Plugin)
	if err != nil {
		if slices.ContainsFunc(note.Plugin.Sockets, plugin.Answers) {
			return nil, nil
		}
		return nil, err
	}
	// Docker asks the driver before it removes a network.
	serving, stop := context.WithCancel(ctx)
	ended := make(chan error)
	go func() { ended <- plugin.StandIn(serving, slog.New(slog.DiscardHandler), sockets...) }()
	defer func() {
		stop()
		<-ended
	}()
	return removeNetworks(ctx, engine, note.Plugin.Drivers)
}

// removeNetworks removes weave's networks that have no containers, and returns the others.
func removeNetworks(ctx context.Context, engine *dockerd.Engine, drivers []string) (kept []KeptNetwork, err error) {
	all, err := engine.LocalNetworks(ctx)
	if err != nil {
		return nil, err
	}
	var errs []error
	for _, n := range all {
		ours := slices.Contains(drivers, n.Driver)
		if !ours {
			if !isOurGateway(n) {
				continue
			}
			if inSwarm, err := engine.InSwarm(ctx); inSwarm || err != nil { // a swarm needs it for its next task
				errs = append(errs, err)
				continue
			}
		}
		users, err := engine.NetworkUsers(ctx, n.ID)
		if len(users) > 0 {
			kept = append(kept, KeptNetwork{Name: n.Name, Containers: users, NeedsUs: ours})
		} else if err == nil {
			err = engine.RemoveNetwork(ctx, n.ID)
		}
		errs = append(errs, err)
	}
	return kept, errors.Join(errs...)
}

// standInInterval is how often StandIn checks whether Docker still has weave networks.
const standInInterval = 10 * time.Second

// StandIn serves as Docker's network driver while no daemon runs. It returns when ctx ends, a daemon starts, or Docker has no weave
// networks left.
func StandIn(ctx context.Context, cfg config.Config) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	sockets, err := listenAsDriver(cfg.Plugin)
	if err != nil { // a daemon has started meanwhile
		return err
	}
	go func() {
		defer cancel()
		awaitNoNetworks(ctx, cfg)
	}()
	return plugin.StandIn(ctx, cfg.Log, sockets...)
}

// Front holds the driver's sockets in front of any daemon; see plugin.Front. Once it has them all it calls while, and ends when that
// returns. while must return when ctx ends. hasDriver reports whether a daemon listens.
func Front(ctx context.Context, cfg config.PluginConfig, log *slog.Logger, while func(ctx context.Context, hasDriver func() bool)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	var fronts []*plugin.Front
	for _, path := range cfg.Sockets {
		f, listening := plugin.NewFront(path, log), make(chan struct{})
		fronts = append(fronts, f)
		g.Go(func() error { return f.Run(ctx, sync.OnceFunc(func() { close(listening) })) })
		select {
		case <-listening:
		case <-ctx.Done():
			return g.Wait()
		}
	}
	while(ctx, func() bool { return !slices.ContainsFunc(fronts, func(f *plugin.Front) bool { return !f.HasDriver() }) })
	cancel()
	return g.Wait()
}

// Answered reports whether a process, such as that of Front, listens at all of the driver's sockets.
func Answered(cfg config.PluginConfig) bool {
	return !slices.ContainsFunc(cfg.Sockets, func(path string) bool { return !plugin.Answers(path) })
}

// EndStandIn makes a StandIn exit, so that another program can be the driver.
func EndStandIn(cfg config.PluginConfig) {
	sockets, _ := listenAsDriver(cfg) // fails if a driver has them
	for _, l := range sockets {
		_ = l.Close()
	}
}

// listenAsDriver opens all of the driver's sockets, or none. A StandIn that holds them exits.
func listenAsDriver(cfg config.PluginConfig) ([]net.Listener, error) {
	var sockets []net.Listener
	for _, path := range cfg.Sockets {
		l, err := plugin.Listen(path)
		if err != nil {
			for _, l := range sockets {
				_ = l.Close()
			}
			return nil, err
		}
		sockets = append(sockets, l)
	}
	return sockets, nil
}

// awaitNoNetworks returns when Docker has no network of weave's drivers, or when ctx ends.
func awaitNoNetworks(ctx context.Context, cfg config.Config) {
	engine, err := dockerd.Open(config.EngineDocker, cfg.Engines.Docker)
	if err != nil {
		return
	}
	defer engine.Close()
	tick := time.NewTicker(standInInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		all, err := engine.Networks(ctx, "")
		if err == nil && !slices.ContainsFunc(all, func(n runtime.EngineNetwork) bool { return slices.Contains(cfg.Plugin.Drivers, n.Driver) }) {
			return
		}
	}
}
