package trace

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/trace/diagnosis"
)

// resolve finds the ends of a trace. A destination that does not exist is a fact and no error.
func (t *Tracer) resolve(ctx context.Context, s api.Survey, flow api.Flow) (f diagnosis.Facts, err error) {
	if err := s.CheckNetwork(flow.Network); err != nil {
		return f, err
	}
	from, fromNetwork := t.cutNetwork(s, flow.From, flow.Network)
	to, toNetwork := t.cutNetwork(s, flow.To, flow.Network)
	sources, err := t.sources(ctx, s, from, fromNetwork)
	if err != nil {
		return f, err
	}
	f.Asked, f.From, f.To = to, sources[0], diagnosis.End{Name: to}
	var destinations []diagnosis.End
	if a, err := netip.ParseAddr(strings.Trim(to, "[]")); err == nil {
		if a = a.Unmap(); !a.IsGlobalUnicast() || a.Zone() != "" {
			return f, api.Invalid(fmt.Sprintf("%s is not the address of one container; 'weave ps --all-hosts' lists theirs", a))
		}
		f.Naming, destinations = diagnosis.Literal, t.holders(ctx, s, a)
	} else {
		f.Naming, destinations = t.named(ctx, s, to, sources)
	}
	if len(destinations) == 0 && len(s.FindHosts(to)) > 0 {
		return f, api.Invalid(fmt.Sprintf("the host %q has reported no address in the network; 'weave expose' gives it one", to))
	}
	if near := inNetwork(destinations, toNetwork); len(near) > 0 {
		destinations = near
	} else if to != flow.To { // the name is not in that network
		f.Asked, f.To.Name, f.Naming, destinations = flow.To, flow.To, diagnosis.Unresolved, nil
		to = flow.To
	}
	if len(destinations) > 0 {
		f.From, f.To = closest(sources, destinations)
	}
	if f.From.ID != "" && f.From.ID == f.To.ID && f.From.Peer == f.To.Peer {
		return f, api.Invalid(fmt.Sprintf("%q and %q are the same container, so no packet enters the network; give two containers", from, to))
	}
	f.From.Name, f.To.Name = called(f.From, from), called(f.To, to)
	for _, d := range destinations {
		if d.Address.Addr().BitLen() == f.To.Address.Addr().BitLen() && d.Segment == f.To.Segment {
			f.Choices++
		}
	}
	f.Link, f.Unreachable = linkOf(s, f.From.Peer, f.To.Peer), unreachable(s)
	f.Owners = map[string]string{}
	for _, h := range s.Hosts {
		for _, c := range h.Containers {
			f.Owners[c.MAC] = c.Name + " on " + h.Label()
		}
	}
	return f, nil
}

// called returns the name for an end in the output. That is the user's own word for a container, unless it is an address or an ID.
func called(e diagnosis.End, typed string) string {
	if _, err := netip.ParseAddr(strings.Trim(typed, "[]")); err == nil || e.Kind != diagnosis.Container || strings.HasPrefix(e.ID, typed) {
		return e.Name
	}
	return strings.TrimSuffix(typed, "@"+e.Host)
}

// cutNetwork splits NAME.NETWORK. Any other text, and a name that exists with its dots, is in the network otherwise.
func (t *Tracer) cutNetwork(s api.Survey, text, otherwise string) (name, network string) {
	for _, n := range s.Networks {
		if name, found := api.CutNetwork(text, n.Name); found && len(t.host.Lookup(text)) == 0 && len(s.FindContainers(text)) == 0 {
			return name, n.Name
		}
	}
	return text, otherwise
}

// inNetwork returns the ends that are in a network, or all if it is "".
func inNetwork(ends []diagnosis.End, network string) []diagnosis.End {
	return slices.DeleteFunc(slices.Clone(ends), func(e diagnosis.End) bool { return network != "" && e.Network != network })
}

// sources returns an end for each address that the container named by text has in a network, or in any if that is "".
func (t *Tracer) sources(ctx context.Context, s api.Survey, text, network string) ([]diagnosis.End, error) {
	if all := s.FindContainers(text); network != "" && len(all) > 0 {
		var near [][]diagnosis.End
		var names []string
		for _, p := range all {
			if ends := inNetwork(endsOf(p, text), network); len(ends) > 0 {
				near, names = append(near, ends), append(names, p.String())
			}
		}
		switch len(near) {
		case 0:
			return nil, api.Invalid(fmt.Sprintf("%s is not in the network %s; 'weave ps --all-hosts' lists its networks", text, network))
		case 1:
			return near[0], nil
		}
		return nil, api.Invalid(fmt.Sprintf("%q names %d containers in the network %s; choose one of them: %s", text, len(near), network, api.Some(names)))
	}
	placed, err := s.FindContainer(text)
	if err == nil {
		return endsOf(placed, text), nil
	}
	if len(s.FindContainers(text)) > 0 {
		return nil, err
	}
	_, found := t.named(ctx, s, text, nil)
	if a, err := netip.ParseAddr(text); err == nil {
		found = t.holders(ctx, s, a)
	}
	switch {
	case len(found) == 0 || found[0].Kind == diagnosis.Nobody:
		return nil, err
	case found[0].Kind != diagnosis.Container:
		return nil, api.Invalid(fmt.Sprintf("%q is not a container, so weave cannot send a probe from it; trace the opposite direction", text))
	}
	return found, nil
}

// endsOf returns an end for each address of a container, or only for text if that is an address. It returns at least one.
func endsOf(p api.Placed, text string) (ends []diagnosis.End) {
	only, _ := netip.ParseAddr(text)
	var e diagnosis.End
	for _, c := range p.Interfaces {
		e = diagnosis.End{
			Kind: diagnosis.Container, Name: c.Name, ID: c.ID, Host: p.Host.Label(), Peer: p.Host.Name,
			Network: c.Network, Segment: c.Segment,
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

// named returns the ends that a name stands for. The name server comes first, since that is what programs ask.
func (t *Tracer) named(ctx context.Context, s api.Survey, name string, sources []diagnosis.End) (_ diagnosis.Naming, ends []diagnosis.End) {
	for _, r := range t.host.Lookup(name) {
		ends = append(ends, t.holders(ctx, s, r.Addr)...)
	}
	if ends != nil {
		return diagnosis.Registered, ends
	}
	for _, p := range s.FindContainers(name) {
		ends = append(ends, endsOf(p, name)...)
	}
	if ends == nil {
		for _, h := range s.FindHosts(name) {
			for _, c := range interfacesOf(h) {
				for _, p := range c.Addresses {
					ends = append(ends, t.holders(ctx, s, p.Addr())...)
				}
			}
		}
	}
	if ends != nil {
		return diagnosis.Unregistered, ends
	}
	// The policy also knows the containers of hosts that the survey lacks, and pods by NAMESPACE/NAME.
	// It answers with the address that is closest to the other end.
	others, seen := []string{name}, map[netip.Addr]bool{}
	for _, e := range sources {
		others = append(others, e.Address.Addr().String())
	}
	for _, other := range others {
		v, _ := t.host.TestPolicy(ctx, api.Flow{From: other, To: name})
		if a, err := netip.ParseAddr(v.To.Address); err == nil && !seen[a] {
			seen[a], ends = true, append(ends, t.holders(ctx, s, a)...)
		}
	}
	if ends != nil {
		return diagnosis.Unregistered, ends
	}
	return diagnosis.Unresolved, nil
}

// interfacesOf returns a host's own interfaces in all networks.
func interfacesOf(h *api.Host) []api.Interface {
	return append([]api.Interface{{Network: api.DefaultNetwork, Addresses: h.Addresses}}, h.Joined...)
}

// holders returns the ends that have an address. It returns at least one, which may be nobody.
func (t *Tracer) holders(ctx context.Context, s api.Survey, a netip.Addr) (ends []diagnosis.End) {
	for _, p := range s.FindContainers(a.String()) {
		if e := endsOf(p, a.String())[0]; e.Address.Addr() == a {
			ends = append(ends, e)
		}
	}
	if ends != nil {
		return ends
	}
	e := diagnosis.End{Name: a.String(), Address: netip.PrefixFrom(a, a.BitLen())}
	for _, h := range s.Hosts {
		for _, c := range interfacesOf(&h) {
			if i := slices.IndexFunc(c.Addresses, func(p netip.Prefix) bool { return p.Addr() == a }); i >= 0 {
				e.Kind, e.Name, e.Host, e.Peer, e.Address = diagnosis.Host, h.Label(), h.Label(), h.Name, c.Addresses[i]
				e.Network, e.Segment, e.Hidden = c.Network, c.Segment, "weave does not look into a host's own sockets"
				return []diagnosis.End{e}
			}
		}
	}
	for _, c := range s.Clients {
		site := slices.ContainsFunc(c.Routes, func(p netip.Prefix) bool { return p.Contains(a) })
		if !site && !slices.Contains(c.Addresses, a) {
			continue
		}
		e.Kind, e.Client, e.Network, e.Hidden = diagnosis.Site, &c, api.DefaultNetwork, a.String()+" runs no weave"
		if !site {
			e.Kind, e.Name, e.Hidden = diagnosis.Client, c.Name, c.Name+" runs no weave"
		}
		if hosts := s.FindHosts(c.Host); len(hosts) == 1 && c.State == api.ClientConnected {
			e.Host, e.Peer = hosts[0].Label(), hosts[0].Name
		}
		return []diagnosis.End{e}
	}
	if v, err := t.host.TestPolicy(ctx, api.Flow{From: a.String(), To: a.String()}); err == nil && v.To.Origin != "" {
		if hosts := s.FindHosts(v.To.Origin); len(hosts) == 1 && hosts[0].Silent != "" {
			h := hosts[0]
			e.Kind, e.Name, e.Host, e.Peer, e.Hidden, e.HostDown = diagnosis.Container, v.To.Name, h.Label(), h.Name, h.Silent, h.Down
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

// closest returns the pair of ends that is likeliest to work. It prefers IPv4, two containers to one, and the networks of one project.
func closest(sources, destinations []diagnosis.End) (from, to diagnosis.End) {
	var best []bool
	for _, s := range sources {
		for _, d := range destinations {
			if d.Network == "" { // no host has said where d is, so it is taken to be in the smallest subnet that has its address
				if nearer(sources, s, d) {
					continue
				}
				if s.Address.Contains(d.Address.Addr()) {
					d.Segment = s.Segment
				}
			}
			a, b := s.Address.Addr(), d.Address.Addr()
			faults := []bool{s.ID == d.ID && s.Peer == d.Peer, a.BitLen() != b.BitLen(), s.Segment != d.Segment, !s.Address.Contains(b), projectOf(s) != projectOf(d), !a.Is4()}
			if best == nil || fewer(faults, best) {
				from, to, best = s, d, faults
			}
		}
	}
	if from.Address.Addr().BitLen() != to.Address.Addr().BitLen() && to.Address.IsValid() {
		from.Address = netip.Prefix{}
	}
	return from, to
}

// projectOf returns the project of an end's network, which Compose calls PROJECT_NAME.
func projectOf(e diagnosis.End) string {
	return e.Network[:max(strings.LastIndexByte(e.Network, '_'), 0)]
}

// nearer reports whether another source has d in its subnet, and s has it only in a larger one or not at all.
func nearer(sources []diagnosis.End, s, d diagnosis.End) bool {
	a := d.Address.Addr()
	return slices.ContainsFunc(sources, func(o diagnosis.End) bool {
		return o.Address.Contains(a) && (!s.Address.Contains(a) || o.Address.Bits() > s.Address.Bits())
	})
}

// fewer reports whether b has the first fault in which a and b differ.
func fewer(a, b []bool) bool {
	for i := range a {
		if a[i] != b[i] {
			return b[i]
		}
	}
	return false
}

// linkOf returns how one host reaches another, or nil if it has not said.
func linkOf(s api.Survey, from, to string) *api.Link {
	for _, h := range s.Hosts {
		if i := slices.IndexFunc(h.Links, func(l api.Link) bool { return l.Peer == to }); h.Name == from && to != "" && i >= 0 {
			return &h.Links[i]
		}
	}
	return nil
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

// unreachable returns the hosts that may have containers which the survey lacks because they are down.
func unreachable(s api.Survey) (hosts []string) {
	for _, h := range s.Hosts {
		if h.Down {
			hosts = append(hosts, h.Label())
		}
	}
	return hosts
}
