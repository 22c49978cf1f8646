package migrate

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/drivers"
	dockerpart "weave.example/weave/internal/node/drivers/docker"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/docker"
)

// importContainers is the importer for Docker.
func importContainers(ctx context.Context, h *heir, p node.Parts, all stations) error {
	engine, err := docker.Open(config.EngineDocker, p.Cfg.Engines.Docker)
	if err != nil {
		return err
	}
	defer engine.Close()
	list, err := engine.Networks(ctx, "")
	if err != nil {
		return err
	}
	networks := map[string]runtime.EngineNetwork{}
	for _, n := range list {
		if slices.Contains(p.Cfg.Plugin.Drivers, n.Driver) {
			dockerpart.Import(p.Store, n, p.Cfg.Plugin.Drivers)
			networks[n.Name] = n
		}
	}
	found, err := findContainers(ctx, engine, h.Snapshot)
	for _, c := range found {
		h.failed("the container "+c.Name, importContainer(ctx, p, h.Snapshot, c, all.of(c), networks))
	}
	return err
}

// findContainers returns the running containers, and the stopped ones that still have an address.
func findContainers(ctx context.Context, engine *docker.Engine, s snapshot) ([]runtime.Container, error) {
	all, err := engine.List(ctx)
	for _, a := range s.Allocations {
		if runtime.IsEngineID(a.Owner) && !slices.ContainsFunc(all, func(c runtime.Container) bool { return c.ID == a.Owner }) {
			if c, err := engine.Inspect(ctx, a.Owner); err == nil { // else it has been removed
				all = append(all, c)
			}
		}
	}
	return all, err
}

func importContainer(ctx context.Context, p node.Parts, snap snapshot, c runtime.Container, own stations, networks map[string]runtime.EngineNetwork) error {
	in := drivers.Imported{Container: c}
	var attached, all []netip.Prefix
	if len(own) == 0 && !slices.ContainsFunc(c.Endpoints, func(e runtime.Endpoint) bool { return networks[e.Network].ID != "" }) {
		attached = snap.addressesOf(c.ID) // it has stopped, or restarted since the router ended
		all = attached
	}
	for _, s := range own {
		var err error
		addresses := snap.allocated(s.addresses)
		all = append(all, addresses...)
		if e, leased := s.endpoint(c); leased {
			n := networks[e.Network]
			in.Leased = append(in.Leased, ports.Request{
				Owner: c.ID, MAC: s.mac(), Options: runtime.NetworkOptions{NoMulticastRoute: !s.multicast},
				Endpoint: ports.Endpoint{
					Driver: ports.Docker, ID: e.ID, Network: n.ID, Sandbox: c.Sandbox, Addresses: addresses,
					OwnsAddresses: !slices.Contains(p.Cfg.Plugin.Drivers, n.IPAM),
				},
			})
			err = s.rename(leasedPort(e))
		} else if s.link.Attrs().Name == runtime.Inner {
			attached, in.MAC, in.NoMulticastRoute = addresses, s.mac(), !s.multicast
			err = s.rename(runtime.HostVeth(s.ns.ID))
		}
		if err != nil {
			return err
		}
	}
	in.Places = placesOf(attached, askedBy(c), p.Cfg.Addresses)

	var partial []api.NameRequest
	in.Names, partial = splitNames(snap.Names, c.ID, all)
	in.OwnNames = snap.Saved || !c.Running || c.Shimmed() && len(in.Names)+len(partial) == 0 // the proxy names a container some time after its start
	var err error
	if len(in.Places)+len(in.Leased) > 0 {
		err = p.Watcher.Import(ctx, in)
	}
	for i := 0; c.Running && p.Names != nil && i < len(partial); i++ {
		_, failed := p.Verbs.AddName(ctx, partial[i])
		err = errors.Join(err, failed)
	}
	return err
}

// splitNames returns the names that an owner has for exactly its addresses, and requests for its others.
func splitNames(list []entry, owner string, addresses []netip.Prefix) (whole []string, partial []api.NameRequest) {
	byName := map[string][]netip.Addr{}
	for _, e := range list {
		if e.Owner == owner {
			byName[e.Name] = append(byName[e.Name], e.Addr)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		addrs := byName[name]
		if len(addrs) == len(addresses) && !slices.ContainsFunc(addresses, func(p netip.Prefix) bool { return !slices.Contains(addrs, p.Addr()) }) {
			whole = append(whole, name)
		} else {
			partial = append(partial, api.NameRequest{Target: owner, Name: name, Addrs: addrs})
		}
	}
	return whole, partial
}
