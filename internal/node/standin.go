package node

import (
	"context"
	"net"
	"slices"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/docker"
	"weave.example/weave/runtime/plugin"
)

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
	engine, err := docker.Open(config.EngineDocker, cfg.Engines.Docker)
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
		if err == nil && !slices.ContainsFunc(all, func(n runtime.Network) bool { return slices.Contains(cfg.Plugin.Drivers, n.Driver) }) {
			return
		}
	}
}
