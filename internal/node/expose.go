package node

import (
	"context"
	"net/netip"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/expose"
)

// openExposure opens the host's own addresses and its services.
func (n *node) openExposure(_ context.Context, p *part) error {
	n.exposure = expose.New(expose.Host{
		Cfg: n.cfg, Store: n.store, Bridge: n.bridge, Presence: n.presence, Wiring: n.rootless,
		Records: n.records, Ports: n.ports, Subnets: n.subnets, Admit: n.policy.Admit, AddressesOf: n.targets.AddressesOf,
		MAC: n.memory.Name[:], Addresses: n.ipam, Names: n.names, Catalogue: n.catalogue, Log: n.log,
		Directory:  n.known.Directory,
		TestPolicy: n.judge.TestPolicy,
	})
	if n.cfg.SharesBridge {
		return nil
	}
	p.do(takeAddresses, func(ctx context.Context) {
		if err := n.exposure.Services.Restore(); err != nil {
			n.log.Warn("cannot restore all services of the previous run; see 'weave service list'", "err", err)
		}
		if err := n.exposure.Restore(ctx); err != nil && ctx.Err() == nil {
			n.log.Warn("cannot expose the host as in the previous run; repeat 'weave expose'", "err", err)
		}
	})
	p.loop(serveHost, "maintain services", n.exposure.Run)
	p.operations = n.exposure.Operations()
	p.describe = n.exposure.Describe
	p.metrics = []prometheus.Collector{expose.Metrics{Services: n.exposure.Services}}
	return nil
}

// gateway returns the host's addresses in a subnet of the default network. It exposes the host there if it has none.
func (n *node) gateway(ctx context.Context, subnet netip.Prefix) ([]netip.Addr, error) {
	find := func() (out []netip.Addr) {
		for _, p := range n.exposure.Exposed() {
			if subnet.Contains(p.Addr()) {
				for _, both := range n.cfg.Addresses.PodDual([]netip.Prefix{p}) {
					out = append(out, both.Addr())
				}
				return out
			}
		}
		return nil
	}
	if had := find(); had != nil {
		return had, nil
	}
	reply, err := n.exposure.Expose(ctx, api.ExposeRequest{Addresses: []api.AddressSpec{{Allocate: true, Prefix: subnet}}})
	for _, text := range reply.Warnings {
		n.log.Warn(text, "part", "endpoints")
	}
	return slices.Clip(find()), err
}
