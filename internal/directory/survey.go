package directory

import (
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
)

// FromSurvey returns the directory of what the hosts have said.
func FromSurvey(s api.Survey) *Directory {
	d := &Directory{}
	for _, n := range s.Networks {
		d.Networks = append(d.Networks, n.Name)
	}
	for _, h := range s.Hosts {
		if h.Silent != "" {
			d.Silent = append(d.Silent, h.Silent)
		}
		d.Entries = append(d.Entries, entriesOf(h, s.Domain)...)
	}
	for _, c := range s.Clients {
		e := Entry{Kind: api.EndClient, Name: c.Name, Interfaces: []api.Interface{{Network: api.DefaultNetwork, Addresses: sole(c.Addresses...)}}}
		for _, n := range c.Networks {
			if n.Name != api.DefaultNetwork {
				e.Interfaces = append(e.Interfaces, api.Interface{Network: n.Name, Segment: s.SegmentOf(n.Name), Addresses: sole(n.Addresses...)})
			}
		}
		d.Entries = append(d.Entries, e)
	}
	return d
}

// entriesOf returns the entries of a host, of its containers, and of its other names.
func entriesOf(h api.Host, domain string) []Entry {
	list := []Entry{{Kind: api.EndHost, ID: api.HostOwner, Name: h.Label(), Interfaces: h.OwnInterfaces()}}
	at := map[string]int{} // index in list, by owner ID
	for _, c := range h.Containers {
		if _, known := at[c.ID]; !known {
			at[c.ID], list = len(list), append(list, Entry{Kind: api.EndContainer, ID: c.ID, Name: c.Name, Service: c.Service})
		}
		list[at[c.ID]].Interfaces = append(list[at[c.ID]].Interfaces, c)
	}
	for _, n := range h.Names {
		i, known := at[n.Owner]
		if !known && n.Owner != api.HostOwner {
			i, list = len(list), append(list, Entry{Kind: api.EndAddress, Name: n.Name, Interfaces: []api.Interface{{Addresses: sole(n.Address)}}})
		}
		list[i].Names = append(list[i].Names, n.Name, strings.TrimSuffix(n.Name, "."+domain))
	}
	for i := range list {
		list[i].Peer, list[i].Nickname, list[i].Down = h.Name, h.NickName, h.Down
	}
	return list
}

func sole(addrs ...netip.Addr) (list []netip.Prefix) {
	for _, a := range addrs {
		list = append(list, netip.PrefixFrom(a, a.BitLen()))
	}
	return list
}

// Select returns a survey with only the containers' interfaces that some words stand for, and an error for each word that stands for none.
// Without words it returns s.
func Select(s api.Survey, words []string) (_ api.Survey, unknown []error) {
	if len(words) == 0 {
		return s, nil
	}
	type key struct{ host, id, mac string }
	d, asked := FromSurvey(s), map[key]bool{}
	for _, word := range words {
		ref := d.Parse(word)
		found := d.Containers(ref)
		if len(found) == 0 {
			unknown = append(unknown, d.Missing(ref))
		}
		for _, e := range found {
			for _, c := range e.Interfaces {
				asked[key{e.Peer, c.ID, c.MAC}] = true
			}
		}
	}
	s.Hosts = slices.Clone(s.Hosts)
	for i, h := range s.Hosts {
		s.Hosts[i].Containers = slices.DeleteFunc(slices.Clone(h.Containers), func(c api.Interface) bool { return !asked[key{h.Name, c.ID, c.MAC}] })
	}
	return s, unknown
}
