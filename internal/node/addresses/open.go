package addresses

import (
	"context"
	"maps"
	"net/netip"

	"github.com/prometheus/client_golang/prometheus"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/internal/node/wiring"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/ipam"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/networks"
)

// Parts are the parts that know the networks, and who has which address in them.
type Parts struct {
	*part.Daemon
	plane     *dataplane.Parts
	cluster   *cluster.Parts
	wiring    *wiring.Parts
	inventory *inventory.Parts
	seats     Seats
	newRange  bool

	Allocator *Allocator // nil if addresses are not allocated
	Subnets   *Subnets   // likewise
	Catalogue *Catalogue
	Networks  *ports.Networks
	Members   *members.Table
}

// Seats lists the addresses that WireGuard clients have in networks.
type Seats interface {
	Seated(netip.Addr) bool
	Taken() []netip.Prefix
}

// Open opens the allocator and the networks. newRange says that a join has changed the range.
func Open(ctx context.Context, d *part.Daemon, plane *dataplane.Parts, c *cluster.Parts, w *wiring.Parts, inv *inventory.Parts,
	newRange bool,
) (*Parts, error) {
	ps := &Parts{Daemon: d, plane: plane, cluster: c, wiring: w, inventory: inv, newRange: newRange}
	allocates := d.Cfg.Addresses.Range.IsValid()
	return ps, d.Open(ctx,
		part.If(allocates, "open the address allocator", ps.openAddresses),
		part.Always("load the networks", ps.openCatalogue),
		part.If(allocates, "open the networks' addresses", ps.openSubnets),
		part.If(allocates, "compare the range with the host's subnets", ps.openOverlaps),
	)
}

// AvoidSeats keeps the clients' addresses from being allocated. It must be called before the first allocation.
func (ps *Parts) AvoidSeats(s Seats) { ps.seats = s }

// openAddresses opens the allocator.
func (ps *Parts) openAddresses(_ context.Context, p *part.Part) error {
	var lacks bool
	ps.Cfg.Addresses, lacks = ps.Cfg.Addresses.WithoutV6()
	if lacks {
		ps.Log.Info("this kernel has no IPv6: containers get IPv4 addresses only")
	}
	self := ipam.Config{Name: ps.Name, Nickname: ps.Cfg.Nickname, Ephemeral: ps.Cfg.Ephemeral}
	ps.Allocator = OpenAllocator(ps.Cfg.Addresses, self, ps.Store, ps.cluster.Mesh, ps.Log.With("part", "ipam"))
	ps.Allocator.OnChoose(func(last map[netip.Addr]bool) { maps.Copy(last, ps.inventory.Records.Kept()) })
	p.Loop(part.Decide, "allocate addresses", ps.Allocator.Run)
	p.Operations = ps.Allocator.Operations()
	p.Describe = ps.Allocator.Describe
	p.Metrics = []prometheus.Collector{Metrics{Loop: ps.Allocator}}
	if !ps.newRange { // a join changes the range on purpose
		p.Warnings = func(context.Context) []string { return ps.Allocator.Warnings }
	}
	return nil
}

// RangeOwners returns the nicknames of the hosts that own a part of the address range. They keep it while they are down.
func (ps *Parts) RangeOwners() map[peer.Name]string {
	owners := map[peer.Name]string{}
	if ps.Allocator != nil {
		for _, s := range ps.Allocator.View().Segments {
			owners[s.Owner] = s.Nickname
		}
	}
	return owners
}

// Hosts returns the nicknames of the reachable hosts, and of those that are down but own addresses. A call to the latter fails at once.
func (ps *Parts) Hosts() map[peer.Name]string {
	nicks := ps.RangeOwners()
	maps.Copy(nicks, cluster.Nicknames(ps.cluster.Mesh.View.Load()))
	return nicks
}

// openCatalogue opens the catalogue of networks, which all hosts share, and the table of their members.
func (ps *Parts) openCatalogue(_ context.Context, p *part.Part) error {
	cfg := networks.Config{Range: ps.Cfg.Addresses.Range, Shared: ps.Cfg.Addresses.DefaultSubnet}
	ps.Catalogue = openCatalogue(cfg, ps.Store, ps.cluster.Mesh, ps.plane.Sessions, ps.Log.With("part", "networks"))
	ps.Networks = &ports.Networks{Catalogue: ps.Catalogue, Ports: ps.wiring.Ports, Check: ps.checkBypass}
	ps.Catalogue.AddOccupants(ps.Networks.Occupants)
	ps.Catalogue.AddOccupants(ps.hostOccupants)
	ps.wiring.Ports.OnChange(func(string) { ps.Catalogue.Wake() })
	ps.inventory.Records.OnChange(func(owner string) {
		if owner == api.HostOwner {
			ps.Catalogue.Wake()
		}
	})
	p.Do(part.TakeAddresses, func(context.Context) { ps.Networks.ReportUse() })
	p.Loop(part.Decide, "manage networks", ps.Catalogue.Run)
	p.Loop(part.Decide, "store the networks that other hosts are in", ps.Catalogue.Remember)
	p.Loop(part.Decide, "announce the host's subnets", ps.Catalogue.AnnounceRoutes)
	p.Describe = func(ctx context.Context, d *api.Description) {
		ps.Catalogue.Describe(ctx, d)
		if ps.plane.Bridge != nil {
			ps.Catalogue.DescribeBypassed(d, ps.plane.Bridge.Refusals)
		}
	}
	ps.Members = members.New(ps.Catalogue.View)
	p.Operations = []api.Handler{api.Value(api.ListLabels, ps.Members.Labels)}
	return nil
}

// checkBypass returns an error if the containers of a network would bypass a rule of the host's firewall.
func (ps *Parts) checkBypass(c networks.Network) error {
	if ps.plane.Bridge == nil {
		return nil
	}
	return CheckBypass(c, ps.plane.Bridge.Refusals)
}

// hostOccupants returns the networks that the host itself is in.
func (ps *Parts) hostOccupants() (all []networks.Occupant) {
	for _, i := range ps.inventory.Records.Host() {
		all = append(all, networks.Occupant{Segment: i.Segment, Network: i.Network})
	}
	return all
}

// openSubnets opens the allocation of addresses in networks.
func (ps *Parts) openSubnets(_ context.Context, p *part.Part) error {
	ps.Subnets = &Subnets{
		Range: ps.Cfg.Addresses.Range, Addresses: ps.Allocator, Refresh: ps.Allocator.Refresh, Endpoints: ps.addressUsers,
		Log:      ps.Log.With("part", "networks"),
		Reserved: func(a netip.Addr) bool { return ps.seats.Seated(a) || ps.Catalogue.List().Reserves(a) },
		Gateway:  func(a netip.Addr) bool { return ps.Catalogue.List().IsGateway(a) },
		Kept:     ps.inventory.Records.Kept,
		Unjudged: ps.unjudged, Ephemeral: ps.Cfg.Ephemeral > 0,
	}
	ps.Allocator.OnChoose(ps.Subnets.AddStocked)
	if ps.Cfg.Addresses.Init.Mode != ipam.InitObserver { // a short-lived host would take its shares with it
		p.Loop(part.FollowEngines, "acquire addresses in networks", func(ctx context.Context) error { return ps.Subnets.Stock(ctx, ps.Catalogue) })
	}
	return nil
}

// addressUsers returns the ports that use addresses of engines' networks, and one that stands for the clients and the host there.
func (ps *Parts) addressUsers() []ports.Port {
	var seats ports.Port
	host := ps.inventory.Records.HostAddresses(func(i inventory.HostInterface) bool { return i.Segment != 0 })
	seats.Endpoint.Addresses = append(host, ps.seats.Taken()...)
	return append(ps.wiring.Ports.Endpoints(), seats)
}

// unjudged names the container on another host that has announced an address, if its judge may not know of it. An unreachable host
// may not have told the judge of a second ticket, and a random IPv6 address may have none.
func (ps *Parts) unjudged(p netip.Prefix) string {
	home := ps.Catalogue.List().Home(p.Addr())
	if home == nil {
		return ""
	}
	v := ps.cluster.Mesh.View.Load()
	k, found := ps.Members.Holder(members.Place{Segment: home.Segment, Addr: p.Addr()}, func(host peer.Name) bool {
		return host != v.Self.Name && !host.IsZero() && (p.Addr().Is6() || v.Peer(host) == nil)
	})
	if !found {
		return ""
	}
	e := members.EntryOf(new(ps.Members.ForFilter(k, ps.Members.Get(k))))
	return e.Name + " on " + e.Host()
}
