package trace

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/observe/trace/diagnosis"
)

// A view is a survey with its directory.
type view struct {
	api.Survey
	dir *directory.Directory
}

// containers returns the containers that a word stands for.
func (s view) containers(word string) []directory.Entry { return s.dir.Containers(s.dir.Parse(word)) }

// resolve finds the ends of a trace, and returns the facts for each replica that is to be traced. A destination that does not exist is a
// fact and no error.
func (t *Tracer) resolve(ctx context.Context, s view, flow api.Flow, port diagnosis.Service) (all []diagnosis.Facts, err error) {
	if err := s.CheckNetwork(flow.Network); err != nil {
		return nil, err
	}
	from, fromNetwork := t.cutNetwork(s, flow.From, flow.Network)
	sources, err := t.sources(ctx, s, from, fromNetwork)
	if err != nil {
		return nil, err
	}
	f := surroundings(s)
	f.Service = port
	if f.Known, err = t.host.KnownEnds(ctx, api.KnownEndsRequest{}); err != nil {
		return nil, err
	}
	destinations, err := t.destinations(ctx, s, flow, sources, &f)
	if err != nil {
		return nil, err
	}
	pairs := []pair{{sources[0], diagnosis.End{Name: f.Asked}}}
	if len(destinations) > 0 {
		var unused []string
		pairs, unused = replicas(f, sources, destinations)
		if f.LeftOut = append(f.LeftOut, unused...); f.Naming == diagnosis.Selected && !destinations[0].HostDown {
			f.LeftOut = append(f.LeftOut, lostReplicas(s.Survey, f.Asked)...)
		}
	}
	for _, p := range pairs[:min(len(pairs), maxReplicas)] {
		if len(destinations) > 0 && identity(p.from) == identity(p.to) {
			return nil, api.Invalid(fmt.Sprintf("%q and %q are the same container or client, so no packet enters the network; give two", from, f.Asked))
		}
		f.From, f.To, f.Choices, f.Link = p.from, p.to, len(pairs), linkOf(s, p.from.Peer, p.to.Peer)
		if f.From.Name = called(f.From, from); f.Via != nil {
			f.Service = f.Via.Target(f.To.Address.Addr())
		} else if len(pairs)+len(f.LeftOut) == 1 && f.Naming != diagnosis.Private {
			f.To.Name = called(f.To, f.Asked)
		}
		if len(all) < maxOutletSearches {
			f.To.Outlet = t.outletAt(ctx, s, sources, f.To)
		}
		all = append(all, f)
	}
	return all, nil
}

// surroundings returns the facts that do not depend on the ends.
func surroundings(s view) diagnosis.Facts {
	f := diagnosis.Facts{Unreachable: unreachable(s), Owners: map[string]string{}}
	for _, h := range s.Hosts {
		for _, c := range h.Containers {
			f.Owners[c.MAC] = c.Name + " on " + h.Label()
		}
		if h.Name == s.Self && h.Policy != nil {
			f.Groups = h.Policy.Groups
		}
	}
	return f
}

// destinations returns the ends that a flow's destination stands for, and records in f how they were found.
func (t *Tracer) destinations(ctx context.Context, s view, flow api.Flow, sources []diagnosis.End, f *diagnosis.Facts) (ends []diagnosis.End, err error) {
	if ends, is, err := t.behindService(ctx, s, flow.To, sources, f); is {
		return ends, err
	}
	to, network := t.cutNetwork(s, flow.To, flow.Network)
	f.Asked = to
	if a, err := netip.ParseAddr(strings.Trim(to, "[]")); err != nil {
		ends = t.findName(ctx, s, flow.To, sources, f)
	} else if a = a.Unmap(); a.IsGlobalUnicast() && a.Zone() == "" {
		f.Naming, ends = diagnosis.Literal, t.holders(s, a)
	} else {
		return nil, api.Invalid(fmt.Sprintf("%s is not the address of one container; 'weave ps --all-hosts' lists theirs", a))
	}
	if !slices.ContainsFunc(ends, exists) && f.Naming != diagnosis.Registered && len(s.FindHosts(to)) > 0 {
		return nil, api.Invalid(fmt.Sprintf("the host %q has reported no address in the network; 'weave expose' gives it one", to))
	}
	if near := inNetwork(ends, network); len(near) > 0 {
		return near, nil
	}
	if to != flow.To { // the name is not in that network
		f.Asked, f.Naming, ends = flow.To, diagnosis.Unresolved, nil
	}
	return ends, nil
}

func exists(e diagnosis.End) bool { return e.Kind != diagnosis.Nobody }

// findName returns the ends with the name f.Asked. It asks weave, then the source's resolver, and then the engines. The source looks up
// the name as it was typed in any case, and f records where the two disagree.
func (t *Tracer) findName(ctx context.Context, s view, typed string, sources []diagnosis.End, f *diagnosis.Facts) (ends []diagnosis.End) {
	f.Naming, ends = t.named(s, f.Asked)
	if isHostName(typed) && f.Naming != diagnosis.Selected {
		f.Lookup = t.lookUpIn(ctx, sources[0], typed)
	}
	var answered []diagnosis.End
	if f.Lookup != nil {
		for _, a := range f.Lookup.Addresses {
			answered = append(answered, t.holders(s, a)...)
		}
	}
	if answered == nil && ends != nil {
		if ends, f.Withheld = t.meant(s, sources, typed, ends); len(ends) == 0 {
			f.Naming = diagnosis.Unresolved
			return nil
		}
	}
	if ends == nil && !slices.ContainsFunc(answered, exists) {
		ends, f.Unasked = t.running(ctx, s, f.Asked)
	}
	switch {
	case ends == nil && answered != nil:
		f.Naming = diagnosis.Private
		return answered
	case ends == nil:
		return nil
	case f.Naming == diagnosis.Unresolved:
		f.Naming = namingOf(ends[0], f.Asked)
	}
	known := slices.Clone(ends)
	for _, p := range s.containers(f.Asked) { // the survey may be ahead of this host's names
		known = append(known, endsOf(p, "")...)
	}
	for _, e := range answered {
		a := e.Address.Addr()
		switch has := func(k diagnosis.End) bool { return k.Address.Addr() == a }; {
		case !slices.ContainsFunc(known, has):
			f.Strays = append(f.Strays, a)
		case !slices.ContainsFunc(ends, has):
			ends = append(ends, e)
		}
	}
	return ends
}

// meant returns the ends without the containers that the source would not get for a word, and the reason.
func (t *Tracer) meant(s view, sources []diagnosis.End, word string, ends []diagnosis.End) (_ []diagnosis.End, why string) {
	from := directory.Entry{Name: sources[0].Name, Peer: sources[0].Peer}
	for _, e := range sources {
		from.Interfaces = append(from.Interfaces, api.Interface{Network: e.Network, Segment: e.Segment})
	}
	for _, e := range s.containers(sources[0].ID) {
		from.Service = e.Service
	}
	ref := s.dir.Parse(word)
	_, others, why := t.host.Choose.Meant(from, ref, s.dir.Containers(ref))
	return slices.DeleteFunc(ends, func(e diagnosis.End) bool {
		return slices.ContainsFunc(others, func(o directory.Entry) bool { return o.ID == e.ID && o.Peer == e.Peer })
	}), why
}

// namingOf returns the naming of an end that the name server does not know by the user's word.
func namingOf(e diagnosis.End, typed string) diagnosis.Naming {
	if e.Kind == diagnosis.Host || !isHostName(typed) || typed != e.Name && strings.HasPrefix(e.ID, typed) {
		return diagnosis.Selected
	}
	return diagnosis.Unregistered
}

// called returns the name for an end in the output. That is the user's own word for a container, unless it is an address or an ID.
func called(e diagnosis.End, typed string) string {
	if _, err := netip.ParseAddr(strings.Trim(typed, "[]")); err == nil || e.Kind != diagnosis.Container || strings.HasPrefix(e.ID, typed) {
		return e.Name
	}
	return strings.TrimSuffix(typed, "@"+e.Host)
}

// cutNetwork removes the network from a word. Any other word, and a name that is registered with its dots, is in the network otherwise.
func (t *Tracer) cutNetwork(s view, word, otherwise string) (rest, network string) {
	if ref := s.dir.Parse(word); ref.Network != "" && len(t.host.Lookup(word)) == 0 {
		return ref.String(), ref.Network
	}
	return word, otherwise
}

// inNetwork returns the ends that are in a network, or all if it is "".
func inNetwork(ends []diagnosis.End, network string) []diagnosis.End {
	return slices.DeleteFunc(slices.Clone(ends), func(e diagnosis.End) bool { return network != "" && e.Network != network })
}

// sources returns an end for each address that the container or client named by text has in a network, or in any if that is "".
func (t *Tracer) sources(ctx context.Context, s view, text, network string) ([]diagnosis.End, error) {
	ref := s.dir.Parse(text)
	anywhere := s.dir.Containers(ref)
	ref.Network = network
	one, err := s.dir.One(ref, s.dir.Containers(ref))
	if err == nil {
		return endsOf(one, ref.Name), nil
	}
	if len(anywhere) > 0 {
		return nil, err
	}
	_, found := t.named(s, text)
	if a, err := netip.ParseAddr(text); err == nil {
		found = t.holders(s, a)
	}
	if len(found) > 0 && found[0].Kind == diagnosis.Client { // the gateway chooses its address by the destination
		found = endsOfClient(s, found[0].Client)
	}
	if found == nil {
		var unasked []string
		found, unasked = t.running(ctx, s, text)
		if n := len(byHolder(found)); n > 1 {
			return nil, api.Invalid(fmt.Sprintf("%q names %d containers; choose one of them, such as %s@%s", text, n, found[0].Name, found[0].Host))
		}
		err = api.Invalid(err.Error() + diagnosis.UnaskedHint(unasked))
	}
	switch near := inNetwork(found, network); {
	case len(found) == 0 || found[0].Kind == diagnosis.Nobody:
		return nil, err
	case found[0].Kind == diagnosis.Host:
		return nil, api.Invalid(fmt.Sprintf("%q is not a container or a client, so weave cannot send a probe from it; trace the opposite direction", text))
	case len(near) > 0:
		return near, nil
	}
	return found, nil
}

// named returns the ends that a name stands for. The name server comes first, since that is what programs ask.
func (t *Tracer) named(s view, name string) (_ diagnosis.Naming, ends []diagnosis.End) {
	for _, r := range t.host.Lookup(name) {
		ends = append(ends, t.holders(s, r.Addr)...)
	}
	if ends != nil {
		return diagnosis.Registered, ends
	}
	for _, e := range s.containers(name) {
		ends = append(ends, endsOf(e, name)...)
	}
	if ends == nil {
		ends = clientNamed(s, name)
	}
	for _, d := range []*directory.Directory{s.dir, t.host.Directory()} { // the second also has the containers of silent hosts
		if ends != nil {
			break
		}
		found, _ := d.Find(d.Parse(name))
		for _, e := range found {
			for _, a := range e.Addrs() {
				ends = append(ends, t.holders(s, a)...)
			}
		}
	}
	if ends != nil {
		return namingOf(ends[0], name), ends
	}
	return diagnosis.Unresolved, nil
}

// linkOf returns how one host reaches another, or nil if it has not said.
func linkOf(s view, from, to string) *api.Link {
	for _, h := range s.Hosts {
		if i := slices.IndexFunc(h.Links, func(l api.Link) bool { return l.Peer == to }); h.Name == from && to != "" && i >= 0 {
			return &h.Links[i]
		}
	}
	return nil
}

// unreachable returns the hosts that may have containers which the survey lacks because they are down.
func unreachable(s view) (hosts []string) {
	for _, h := range s.Hosts {
		if h.Down {
			hosts = append(hosts, h.Label())
		}
	}
	return hosts
}
