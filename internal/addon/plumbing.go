package addon

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/url"
	"time"

	"weave.example/weave/internal/api"
)

// Plumbing installs the CNI plugin once the daemon can serve pods.
type Plumbing struct {
	Daemon  *api.Client
	Cluster *Cluster
	Probe   *Probe
	Log     *slog.Logger
	Install func() error // installs the plugin and its configuration; fails if another network's configuration takes precedence

	available bool // the node's condition NetworkUnavailable needs no further update
}

// peersTimeout bounds the wait for other nodes, because some may be down.
const peersTimeout = 10 * time.Second

// AwaitPeers waits until the daemon has count established connections, or until peersTimeout has passed.
func AwaitPeers(ctx context.Context, daemon *api.Client, count int) {
	ctx, cancel := context.WithTimeout(ctx, peersTimeout)
	defer cancel()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		text, err := daemon.Report(ctx)
		var report api.Report
		if err == nil && json.Unmarshal([]byte(text), &report) == nil {
			established := 0
			for _, c := range report.Router.Connections {
				if c.State == api.StateEstablished {
					established++
				}
			}
			if established >= count {
				return
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// Run keeps the plugin and its configuration installed until ctx ends. It leaves them in place, because pods start and stop while weave
// restarts.
func (p *Plumbing) Run(ctx context.Context) {
	p.Probe.Set("cni", "the plugin for containers is not installed yet")
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		why := ""
		if err := p.ensure(ctx); err != nil {
			why = err.Error()
		}
		if ctx.Err() != nil {
			return
		}
		if p.Probe.Set("cni", why) {
			if why == "" {
				p.Log.Info("pods of this node get their network from weave")
			} else {
				p.Log.Error("pods of this node get no network from weave", "err", why)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (p *Plumbing) ensure(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	// The host's address is the pods' gateway, and lets the host reach them.
	if _, err := p.Daemon.Expose(ctx, url.Values{}); err != nil {
		return fmt.Errorf("this node gets no address in the network: %w", err)
	}
	if err := p.Install(); err != nil {
		return err
	}
	if !p.available {
		err := p.Cluster.markAvailable(ctx)
		if p.available = !unavailable(err); p.available && err != nil {
			p.Log.Warn("the node's condition NetworkUnavailable could not be cleared", "err", err)
		}
	}
	return nil
}
