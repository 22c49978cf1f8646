package access

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"weave.example/weave/internal/api"
	clientloop "weave.example/weave/internal/node/access/clients"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/internal/node/policies"
	"weave.example/weave/internal/node/wiring"
)

// Parts are the parts that connect the host itself and WireGuard clients to containers.
type Parts struct {
	*part.Daemon
	plane     *dataplane.Parts
	cluster   *cluster.Parts
	wiring    *wiring.Parts
	inventory *inventory.Parts
	addresses *addresses.Parts
	names     *names.Parts // nil until Open, like the next two
	policies  *policies.Parts
	attach    *attach.Parts

	Clients  *clientloop.Catalogue
	saved    Saved
	Exposure *Exposure
	services *Services
	Tunnels  *clientloop.Gateway
	locals   func() []netip.Prefix // see netlink.Host.Locals; nil without root
}

// Load loads the host's memberships and the clients. It precedes the names and the policy, because their addresses still carry traffic.
func Load(ctx context.Context, d *part.Daemon, plane *dataplane.Parts, c *cluster.Parts, w *wiring.Parts, inv *inventory.Parts,
	a *addresses.Parts,
) (*Parts, error) {
	ps := &Parts{Daemon: d, plane: plane, cluster: c, wiring: w, inventory: inv, addresses: a}
	ps.saved = recall(d.Store, w.Stack, inv.Records, d.Log)
	return ps, d.Open(ctx, part.Always("load the clients", ps.openClients))
}

// Open opens the host's memberships and services, and the gateway for clients.
func (ps *Parts) Open(ctx context.Context, n *names.Parts, pol *policies.Parts, at *attach.Parts) error {
	ps.names = n
	ps.policies = pol
	ps.attach = at
	return ps.Daemon.Open(ctx,
		part.Always("take over the host's interfaces", ps.openExposure),
		part.If(!ps.Cfg.SharesBridge, "serve the host's programs", ps.openPrograms),
		part.Always("open the services", ps.openServices),
		part.Always("open the gateway for clients", ps.openGateway),
	)
}

// Watch implements attach.Clients.
func (ps *Parts) Watch() <-chan struct{} { return ps.Clients.Watch() }

// openExposure opens the host's memberships of networks.
func (ps *Parts) openExposure(_ context.Context, p *part.Part) error {
	ps.Exposure = openExposure(ExposureConfig{
		Addresses: ps.Cfg.Addresses, KeepSources: ps.Cfg.KeepSources,
		OnDemand: ps.Cfg.Rootless, // with root, exposing opens the host's ports to containers, which is the administrator's decision
		Store:    ps.Store, Records: ps.inventory.Records, Sequence: ps.attach.Sequence, Stack: ps.wiring.Stack,
		Allocator: ps.addresses.Allocator, Subnets: ps.addresses.Subnets, Names: ps.names.Server, Catalogue: ps.addresses.Catalogue,
		PortsAt: ps.wiring.Ports.At, Log: ps.Log,
	}, ps.saved)
	if ps.Cfg.SharesBridge {
		return nil
	}
	p.Do(part.TakeAddresses, ps.Exposure.Restore)
	p.Loop(part.ServeHost, "keep the host in its networks", ps.Exposure.Run)
	p.Operations = ps.Exposure.Operations()
	p.Describe = ps.Exposure.Describe
	return nil
}

func (ps *Parts) locator() *Locator {
	return &Locator{
		Addresses: ps.Cfg.Addresses, Host: ps.Exposure, Stack: ps.wiring.Stack, Names: ps.names.Server,
		Catalogue: ps.addresses.Catalogue, Directory: ps.addresses.Members.Directory,
	}
}

// openPrograms opens the ways to containers for the host's programs. Only those of a user need a proxy.
func (ps *Parts) openPrograms(_ context.Context, p *part.Part) error {
	programs := &Programs{Locator: ps.locator(), TestPolicy: ps.policies.Judge.TestPolicy, AskServer: !ps.Cfg.Rootless}
	setProxy := func(context.Context, api.HostProxyRequest) (none api.HostProxy, _ error) {
		return none, api.Invalid("this host has a bridge: 'weave expose' puts it on the network, and its programs reach containers without a proxy")
	}
	if ps.Cfg.Rootless {
		proxy := &Proxy{Programs: programs, Domain: ps.Cfg.Names.Domain, Listen: ps.wiring.Presence.ServeProxy}
		setProxy = proxy.Set
		p.Do(part.TakeAddresses, proxy.Restore)
	}
	p.Operations = append(programs.Operations(), api.SetHostProxy.By(setProxy))
	return nil
}

// openServices opens the host's services and published ports.
func (ps *Parts) openServices(_ context.Context, p *part.Part) error {
	ps.services = newServices(ServicesConfig{
		Port: ps.Cfg.Port, Domain: ps.Cfg.Names.Domain,
		MixFamilies: ps.Cfg.Rootless, // the kernel does not translate between them
		Store:       ps.Store, Stack: ps.wiring.Stack, Host: ps.Exposure, Locator: ps.locator(), Names: ps.names.Server,
		Networks: ps.addresses.Catalogue.List, AddressesOf: ps.attach.Targets.AddressesOf, TestPolicy: ps.policies.Judge.TestPolicy,
		Log: ps.Log,
	})
	if ps.Cfg.SharesBridge {
		return nil
	}
	ps.Exposure.OnChange(ps.services.Wake)
	p.Do(part.TakeInterfaces, func(ctx context.Context) { // before the exposure writes the rules
		if err := ps.services.Restore(ctx); err != nil && ctx.Err() == nil {
			ps.Log.Warn("cannot restore all services of the previous run; see 'weave service list'", "err", err)
		}
		if !ps.Cfg.Rootless { // a user's forwarding has ended with the previous process
			ps.services.Resume()
		}
	})
	p.Loop(part.ServeHost, "maintain services", ps.services.Run)
	p.Operations = ps.services.Operations()
	p.Describe = ps.services.Describe
	p.Metrics = []prometheus.Collector{Metrics{Services: ps.services}}
	return nil
}

// DropHostName keeps the host and its services from registering a name again.
func (ps *Parts) DropHostName(ctx context.Context, name api.HostedName) error {
	return errors.Join(ps.Exposure.DropName(ctx, name), ps.services.DropName(ctx, name))
}

// Gateway returns the host's addresses in a subnet of the default network. It exposes the host there if it has none.
func (ps *Parts) Gateway(ctx context.Context, subnet netip.Prefix) ([]netip.Addr, error) {
	find := func() (out []netip.Addr) {
		for _, p := range ps.Exposure.Exposed() {
			if subnet.Contains(p.Addr()) {
				for _, both := range ps.Cfg.Addresses.PodDual([]netip.Prefix{p}) {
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
	reply, err := ps.Exposure.Expose(ctx, api.ExposeRequest{Addresses: []api.AddressSpec{{Allocate: true, Prefix: subnet}}})
	for _, text := range reply.Warnings {
		ps.Log.Warn(text, "part", "endpoints")
	}
	return slices.Clip(find()), err
}
