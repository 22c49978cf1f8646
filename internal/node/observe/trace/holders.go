package trace

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/observe/trace/diagnosis"
)

// endsOf returns an end for each address of a container, or only for text if that is an address. It returns at least one.
func endsOf(p directory.Entry, text string) (ends []diagnosis.End) {
	only, _ := netip.ParseAddr(text)
	var e diagnosis.End
	for _, c := range p.Interfaces {
		e = diagnosis.End{
			Kind: diagnosis.Container, Name: c.Name, ID: c.ID, Host: p.Host(), Peer: p.Peer,
			Network: c.Network, Segment: c.Segment, OwnName: c.Name, Health: c.Health,
		}
		for _, a := range c.Addresses {
			if e.Address = a; !only.IsValid() || a.Addr() == only {
				ends = append(ends, e)
			}
		}
	}
	if ends == nil {
		return []diagnosis.End{e}
	}
	return ends
}

// clientAt returns a client as an end in the default network, without an address.
func clientAt(s view, c *api.ClientStatus) diagnosis.End {
	e := diagnosis.End{Kind: diagnosis.Client, Name: c.Name, Client: c, Network: api.DefaultNetwork, Hidden: c.Name + " runs no weave"}
	if hosts := s.FindHosts(c.Host); len(hosts) == 1 && c.State == api.ClientConnected {
		e.Host, e.Peer = hosts[0].Label(), hosts[0].Name
	}
	return e
}

// endsOfClient returns an end for each address of a client in each of its networks, and one for each network in which it has none.
func endsOfClient(s view, c *api.ClientStatus) (ends []diagnosis.End) {
	for _, n := range c.Networks {
		e := clientAt(s, c)
		if e.Network, e.Segment = n.Name, s.SegmentOf(n.Name); len(n.Addresses) == 0 {
			ends = append(ends, e)
		}
		for _, a := range n.Addresses {
			if i := slices.IndexFunc(n.Subnets, func(p netip.Prefix) bool { return p.Contains(a) }); i >= 0 {
				e.Address = netip.PrefixFrom(a, n.Subnets[i].Bits())
				ends = append(ends, e)
			}
		}
	}
	return ends
}

// clientNamed returns the ends of the client with a name, or nil.
func clientNamed(s view, name string) []diagnosis.End {
	for _, c := range s.Clients {
		if strings.EqualFold(c.Name, name) {
			return endsOfClient(s, &c)
		}
	}
	return nil
}

// deviceAddress returns the address that the end of a client or a site has inside the tunnel.
func deviceAddress(e diagnosis.End) netip.Addr {
	for _, a := range e.Client.Addresses {
		if e.Kind == diagnosis.Client && a.Is4() == e.Address.Addr().Is4() {
			return a
		}
	}
	return e.Address.Addr()
}

// holders returns the ends that have an address. It returns at least one, which may be nobody.
func (t *Tracer) holders(s view, a netip.Addr) (ends []diagnosis.End) {
	for _, p := range s.containers(a.String()) {
		if e := endsOf(p, a.String())[0]; e.Address.Addr() == a {
			ends = append(ends, e)
		}
	}
	if ends != nil {
		return ends
	}
	e := diagnosis.End{Name: a.String(), Address: netip.PrefixFrom(a, a.BitLen())}
	for _, h := range s.Hosts {
		for _, c := range h.OwnInterfaces() {
			if i := slices.IndexFunc(c.Addresses, func(p netip.Prefix) bool { return p.Addr() == a }); i >= 0 {
				e.Kind, e.Name, e.Host, e.Peer, e.Address = diagnosis.Host, h.Label(), h.Label(), h.Name, c.Addresses[i]
				e.Network, e.Segment, e.Hidden = c.Network, c.Segment, "weave does not look into a host's own sockets"
				e.Rootless = h.Rootless
				return []diagnosis.End{e}
			}
		}
	}
	for _, c := range s.Clients {
		seats := endsOfClient(s, &c)
		if i := slices.IndexFunc(seats, func(e diagnosis.End) bool { return e.Address.Addr() == a }); i >= 0 {
			return seats[i : i+1]
		}
		site := slices.ContainsFunc(c.Routes, func(p netip.Prefix) bool { return p.Contains(a) })
		if !site && !slices.Contains(c.Addresses, a) {
			continue
		}
		own := clientAt(s, &c)
		if own.Address = e.Address; site {
			own.Kind, own.Name, own.Hidden = diagnosis.Site, a.String(), a.String()+" runs no weave"
		}
		return []diagnosis.End{own}
	}
	announced, _ := t.host.Directory().Find(directory.Literal(a.String()))
	for _, known := range announced {
		if hosts := s.FindHosts(known.Peer); known.Peer != "" && len(hosts) == 1 && hosts[0].Silent != "" {
			h := hosts[0]
			e.Kind, e.Name, e.Host, e.Peer, e.Hidden, e.HostDown = diagnosis.Container, known.Name, h.Label(), h.Name, h.Silent, h.Down
			return []diagnosis.End{e}
		}
	}
	e.Hidden = "no container, host or client has " + a.String()
	if r := t.rangeOf(a); r != nil && !r.IsKnownPeer {
		e.Host, e.HostDown = cmp.Or(r.Nickname, r.Peer), true
		e.Hidden = fmt.Sprintf("%s is in the address range of %s, which is not reachable", a, e.Host)
	}
	return []diagnosis.End{e}
}

// rangeOf returns the allocator's range that has an IPv4 address, or nil.
func (t *Tracer) rangeOf(a netip.Addr) *api.IPAMEntry {
	if t.host.Ranges == nil {
		return nil
	}
	number := func(a netip.Addr) uint32 { return binary.BigEndian.Uint32(a.AsSlice()) }
	for _, r := range t.host.Ranges().Entries {
		if start, _ := netip.ParseAddr(r.Token); a.Is4() && start.Is4() && number(a)-number(start) < r.Size {
			return &r
		}
	}
	return nil
}
