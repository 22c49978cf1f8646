package swarm

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/runtime/plugin"
)

const (
	pollInterval = 5 * time.Second // between polls of the daemon and the swarm
	startTimeout = time.Minute     // for starting a daemon
	stopTimeout  = 9 * time.Second // dockerd kills a plugin after 10 s
	callTimeout  = 5 * time.Second // for one request to Docker or the daemon
)

// Plugin is the part of the managed plugin that runs in the host's mount namespace.
type Plugin struct {
	Socket string // the daemon's socket for the driver of swarm networks
	// Instance returns the ID of the running daemon, or "" if there is none.
	Instance func(ctx context.Context) string
	// Launch starts a daemon. It is no error if there is one already.
	Launch func(ctx context.Context) (started bool, err error)
	Stop   func(ctx context.Context) error
	// Managers returns the addresses of the swarm's managers.
	Managers func(ctx context.Context) ([]string, error)
	Connect  func(ctx context.Context, peers []string) error
	Log      *slog.Logger

	poke     chan struct{}
	starting atomic.Bool
}

// Refuse answers dockerd's requests with the error why until ctx ends.
func Refuse(ctx context.Context, l net.Listener, why error, log *slog.Logger) error {
	log.Error("the plugin cannot work", "err", why)
	relay := plugin.Relay{Fault: why, Changed: func() {}, Log: log}
	return relay.Run(ctx, l)
}

// Run serves dockerd until ctx ends.
func (p *Plugin) Run(ctx context.Context, l net.Listener) error {
	p.poke = make(chan struct{}, 1)
	p.starting.Store(true)
	relay := plugin.Relay{Daemon: p.Socket, Starting: p.starting.Load, Log: p.Log, Changed: func() {
		select {
		case p.poke <- struct{}{}:
		default:
		}
	}}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return relay.Run(ctx, l) })
	g.Go(func() error {
		started := p.ensureDaemon(ctx)
		p.starting.Store(false)
		p.follow(ctx)
		if !started {
			return nil
		}
		limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
		defer cancel()
		return p.Stop(limited)
	})
	return g.Wait()
}

// ensureDaemon returns once a daemon runs, and reports whether this plugin started it. A daemon that the user stops later is not restarted.
func (p *Plugin) ensureDaemon(ctx context.Context) (ours bool) {
	for ctx.Err() == nil && p.instance(ctx) == "" {
		limited, cancel := context.WithTimeout(ctx, startTimeout)
		started, err := p.Launch(limited)
		cancel()
		if started {
			return true
		}
		if err != nil && ctx.Err() == nil {
			p.Log.Error("cannot start weave; trying again", "after", pollInterval, "err", err)
			p.starting.Store(false) // do not hold requests for a daemon that may never start
		}
		p.wait(ctx)
	}
	return false
}

// follow connects the daemon to the swarm's managers until ctx ends. It connects again when the managers change or the daemon restarts.
func (p *Plugin) follow(ctx context.Context) {
	var daemon string
	var connected []string
	for ; ctx.Err() == nil; p.wait(ctx) {
		limited, cancel := context.WithTimeout(ctx, callTimeout)
		now := p.instance(limited)
		managers, err := p.Managers(limited)
		slices.Sort(managers)
		if err == nil && now != "" && len(managers) > 0 && (now != daemon || !slices.Equal(managers, connected)) {
			if err = p.Connect(limited, managers); err == nil {
				p.Log.Info("connecting to the swarm's managers", "at", managers)
				daemon, connected = now, managers
			}
		}
		if err != nil && ctx.Err() == nil {
			p.Log.Warn("cannot connect to the swarm's managers", "err", err)
		}
		cancel()
	}
}

func (p *Plugin) instance(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return p.Instance(ctx)
}

func (p *Plugin) wait(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(pollInterval):
	case <-p.poke:
	}
}
