package node

import (
	"context"

	"weave.example/weave/internal/node/drivers"
	"weave.example/weave/peer"
)

// openDiscovery opens the socket that describes the containers of all hosts.
func (n *node) openDiscovery(_ context.Context, p *part) error {
	d := drivers.OpenDiscovery(drivers.DiscoveryConfig{
		Shown: n.cfg.Discovery, Subnet: n.cfg.Addresses.DefaultSubnet, Dir: n.cfg.Paths.Discovery(), Table: n.known, Networks: n.catalogue.List,
		Log: n.log.With("part", "discovery"),
		Hosts: func(ctx context.Context) (drivers.DiscoveryHosts, error) {
			listed, err := n.policy.Listed(ctx)
			return drivers.DiscoveryHosts{Listed: listed, Silent: n.mesh.Silent(), Gone: n.mesh.View.Load().Gone, Carried: n.mesh.Carried()}, err
		},
	})
	n.known.OnChange(d.Changed)
	n.mesh.WatchView(func(*peer.View) { d.Changed() })
	n.mesh.WatchCarried(d.Changed)
	p.loop(answer, "serve discovery", d.Run)
	p.loop(answer, "follow the networks for discovery", func(ctx context.Context) error {
		changed, stop := n.catalogue.Watch()
		defer stop()
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-changed:
				d.Changed()
			}
		}
	})
	p.describe = d.Describe
	p.warnings = d.Warnings
	p.close = d.Close
	return nil
}
