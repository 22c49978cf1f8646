package node

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/access"
	"weave.example/weave/internal/node/wiring"
	"weave.example/weave/runtime"
)

// openHostStack chooses the stack that has the host's own addresses, and recalls those of the previous run for the policy.
func (n *node) openHostStack(_ context.Context, p *part) error {
	if n.bridge != nil {
		n.hostStack = n.openKernelStack(p)
	} else {
		n.hostStack = wiring.NewUserStack(n.presence, n.rootless, n.ports, n.ports.Sites)
	}
	n.memberships = access.Recall(n.store, n.hostStack, n.records, n.log)
	return nil
}

func (n *node) openKernelStack(p *part) wiring.Stack {
	kernel := wiring.NewKernelStack(n.bridge, runtime.MAC(n.memory.Name[:]), n.ports, n.log)
	p.close = kernel.Close
	if n.cfg.SharesBridge {
		return kernel
	}
	p.do(takeAddresses, func(context.Context) { // before the exposure, so that the rules are never written without the sites
		_ = n.bridge.PassSites(n.ports.Sites()) // it writes nothing yet
	})
	p.loop(serveHost, "watch the host's rules", kernel.WatchRules)
	p.loop(serveHost, "watch the routes to sites", kernel.WatchUnderlay)
	return kernel
}

// openExposure opens the host's memberships of networks.
func (n *node) openExposure(_ context.Context, p *part) error {
	n.exposure = access.OpenExposure(access.ExposureConfig{
		Addresses: n.cfg.Addresses, KeepSources: n.cfg.KeepSources,
		OnDemand: n.cfg.Rootless, // with root, exposing opens the host's ports to containers, which is the administrator's decision
		Store:    n.store, Records: n.records, Sequence: n.sequence, Stack: n.hostStack, Allocator: n.ipam, Subnets: n.subnets,
		Names: n.names, Catalogue: n.catalogue, PortsAt: n.ports.At, Log: n.log,
	}, n.memberships)
	if n.cfg.SharesBridge {
		return nil
	}
	p.do(takeAddresses, n.exposure.Restore)
	p.loop(serveHost, "keep the host in its networks", n.exposure.Run)
	p.operations = n.exposure.Operations()
	p.describe = n.exposure.Describe
	return nil
}

func (n *node) locator() *access.Locator {
	return &access.Locator{
		Addresses: n.cfg.Addresses, Host: n.exposure, Stack: n.hostStack, Names: n.names, Catalogue: n.catalogue, Directory: n.known.Directory,
	}
}

// openPrograms opens the ways to containers for the host's programs. Only those of a user need a proxy.
func (n *node) openPrograms(_ context.Context, p *part) error {
	programs := &access.Programs{Locator: n.locator(), TestPolicy: n.judge.TestPolicy, AskServer: !n.cfg.Rootless}
	setProxy := func(context.Context, api.HostProxyRequest) (none api.HostProxy, _ error) {
		return none, api.Invalid("this host has a bridge: 'weave expose' puts it on the network, and its programs reach containers without a proxy")
	}
	if n.cfg.Rootless {
		proxy := &access.Proxy{Programs: programs, Domain: n.cfg.Names.Domain, Listen: n.presence.ServeProxy}
		setProxy = proxy.Set
		p.do(takeAddresses, proxy.Restore)
	}
	p.operations = append(programs.Operations(), api.SetHostProxy.By(setProxy))
	return nil
}

// openServices opens the host's services and published ports.
func (n *node) openServices(_ context.Context, p *part) error {
	n.services = access.NewServices(access.ServicesConfig{
		Port: n.cfg.Port, Domain: n.cfg.Names.Domain,
		MixFamilies: n.cfg.Rootless, // the kernel does not translate between them
		Store:       n.store, Stack: n.hostStack, Host: n.exposure, Locator: n.locator(), Names: n.names, Networks: n.catalogue.List,
		AddressesOf: n.targets.AddressesOf, TestPolicy: n.judge.TestPolicy, Log: n.log,
	})
	if n.cfg.SharesBridge {
		return nil
	}
	n.exposure.OnChange(n.services.Wake)
	p.do(takeInterfaces, func(ctx context.Context) { // before the exposure writes the rules
		if err := n.services.Restore(ctx); err != nil && ctx.Err() == nil {
			n.log.Warn("cannot restore all services of the previous run; see 'weave service list'", "err", err)
		}
		if !n.cfg.Rootless { // a user's forwarding has ended with the previous process
			n.services.Resume()
		}
	})
	p.loop(serveHost, "maintain services", n.services.Run)
	p.operations = n.services.Operations()
	p.describe = n.services.Describe
	p.metrics = []prometheus.Collector{access.Metrics{Services: n.services}}
	return nil
}

// dropHostName keeps the host and its services from registering a name again.
func (n *node) dropHostName(ctx context.Context, name api.HostedName) error {
	return errors.Join(n.exposure.DropName(ctx, name), n.services.DropName(ctx, name))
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
