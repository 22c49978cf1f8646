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

// leftInterval is between looks whether Docker still has networks of ours.
const leftInterval = 10 * time.Second

// StandIn answers Docker about networks of ours while no daemon runs, until ctx ends, one runs, or Docker has none of them any more.
func StandIn(ctx context.Context, cfg config.Config) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	sockets, err := listenAsDriver(cfg.Plugin)
	if err != nil { // a daemon has started meanwhile
		return err
	}
	go func() {
		defer cancel()
		awaitNone(ctx, cfg)
	}()
	return plugin.StandIn(ctx, cfg.Log, sockets...)
}

// listenAsDriver opens all sockets of the driver, or none. A stand-in that has them ends.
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

// awaitNone returns when Docker says that it has no network of our drivers.
func awaitNone(ctx context.Context, cfg config.Config) {
	engine, err := docker.Open(config.EngineDocker, cfg.Engines.Docker)
	if err != nil {
		return
	}
	defer engine.Close()
	tick := time.NewTicker(leftInterval)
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
