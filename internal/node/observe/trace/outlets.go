package trace

import (
	"context"
	"net/netip"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/observe/trace/diagnosis"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
)

// maxOutletSearches is the number of a name's addresses for which a trace asks all hosts.
const maxOutletSearches = 2

// outletRequest asks a host which of its containers in some segments have an address on their outlets.
type outletRequest struct {
	Address  netip.Addr
	Segments []uint16
}

type outletReply struct {
	IDs    []string
	Subnet bool // the address is in the subnet of an outlet that a driver's network has brought
	Docker bool // see diagnosis.Outlet
}

// outletAt describes the outlets that have the address of a destination which nobody has in the network, or returns nil. Every host assigns
// such addresses by itself, so it asks all of them about the source's neighbours.
func (t *Tracer) outletAt(ctx context.Context, s view, sources []diagnosis.End, to diagnosis.End) *diagnosis.Outlet {
	r := outletRequest{Address: to.Address.Addr()}
	if exists(to) || !r.Address.IsValid() {
		return nil
	}
	var alike []diagnosis.End // those of the address's family
	for _, e := range sources {
		if e.Address.Contains(r.Address) {
			return nil
		}
		r.Segments = append(r.Segments, e.Segment)
		if e.Address.Addr().BitLen() == r.Address.BitLen() {
			alike = append(alike, e)
		}
	}
	if alike == nil {
		alike = sources
	}
	var o diagnosis.Outlet
	found := runtime.OutletSubnet6().Contains(r.Address)
	for i, reply := range askAll(ctx, t, s.Hosts, findOutlets, r) {
		found = found || reply.Subnet || len(reply.IDs) > 0
		o.Docker = o.Docker || reply.Docker
		for _, id := range reply.IDs {
			for _, c := range s.containers(id + "@" + s.Hosts[i].Name) {
				_, holder := closest(alike, endsOf(c, ""))
				o.Holders = append(o.Holders, holder)
			}
		}
	}
	if !found {
		return nil
	}
	return &o
}

// askAll returns a reply for each host. It is the zero value if the host is silent or fails.
func askAll[Q, R any](ctx context.Context, t *Tracer, hosts []api.Host, op api.Op[Q, R], request Q) []R {
	replies := make([]R, len(hosts))
	var asking sync.WaitGroup
	for i, h := range hosts {
		if h.Silent == "" {
			asking.Go(func() { replies[i], _ = ask(ctx, t, h.Name, op, request) })
		}
	}
	asking.Wait()
	return replies
}

// findOutlets serves the operation of that name. It returns what it has found within queryTimeout.
func (t *Tracer) findOutlets(ctx context.Context, r outletRequest) (reply outletReply, _ error) {
	if err := awaitTurn(ctx, t.searches); err != nil {
		return reply, err
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	seen := map[string]bool{}
	for _, p := range t.host.Ports.All() {
		id := p.OwnerID()
		if ctx.Err() != nil || seen[id] || !slices.Contains(r.Segments, p.Segment) {
			continue
		}
		seen[id] = true
		files, err := t.host.Ports.Sockets(ctx, p, runtime.SocketKind{Domain: unix.AF_NETLINK, Type: unix.SOCK_RAW, Protocol: unix.NETLINK_ROUTE})
		if err != nil { // it has just stopped
			continue
		}
		addresses, gateways := listOutlets(files[0], familyOf(r.Address), t.host.Ports.Of(id))
		files[0].Close()
		for _, own := range addresses {
			switch {
			case own.Addr() == r.Address:
				reply.IDs = append(reply.IDs, id)
				reply.Docker = reply.Docker || ofDocker(p)
			case own.Contains(r.Address) && p.Endpoint.Driver != "" && !slices.Contains(gateways, r.Address):
				reply.Subnet = true
			}
		}
	}
	return reply, nil
}

func ofDocker(p ports.Port) bool {
	return p.Endpoint.Driver == ports.Docker || p.Endpoint.Driver == ports.Swarm
}

// listOutlets returns the addresses and gateways of a container's outlets: the interfaces with a default route, except those of its ports.
// Their names and subnets vary. It omits what it cannot read, since the result only adds to a verdict's text.
func listOutlets(routes *os.File, family int, own []ports.Port) (addresses []netip.Prefix, gateways []netip.Addr) {
	links, err := listLinks(routes)
	if err != nil {
		return nil, nil
	}
	request := make([]byte, unix.SizeofRtMsg)
	request[0] = byte(family)
	var devices []int
	_ = query(routes, unix.RTM_GETROUTE, unix.NLM_F_DUMP, request, len(request), func(h []byte, a attributes) {
		device := a.number(unix.RTA_OIF)
		isDefault := h[1] == 0 && h[7] == unix.RTN_UNICAST
		isPort := func(p ports.Port) bool { return findLink(links, p).index == device }
		if isDefault && len(devices) < maxListed && !slices.Contains(devices, device) && !slices.ContainsFunc(own, isPort) {
			devices = append(devices, device)
			gateways = append(gateways, a.addr(unix.RTA_GATEWAY))
		}
	})
	for _, device := range devices {
		list, _ := listAddresses(routes, family, device)
		addresses = append(addresses, list...)
	}
	return addresses, gateways
}
