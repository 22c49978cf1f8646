package api

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Label returns the name by which users know a host.
func (h Host) Label() string { return cmp.Or(h.NickName, h.Name) }

// Placed is a container with its host.
type Placed struct {
	Host       *Host
	Interfaces []Interface // at least one; all have the same ID
}

// String returns the container as NAME@HOST.
func (p Placed) String() string { return p.Interfaces[0].Name + "@" + p.Host.Label() }

// FindHosts returns the hosts with a name or nickname.
func (s Survey) FindHosts(text string) (found []*Host) {
	for i, h := range s.Hosts {
		if strings.EqualFold(h.Name, text) || h.NickName == text {
			found = append(found, &s.Hosts[i])
		}
	}
	return found
}

// minIDPrefix is the length from which a text may be the start of a container's ID. Shorter ones are likely names.
const minIDPrefix = 6

// FindContainers returns the containers that a user's text names, optionally followed by @HOST. The text is a container's name, ID or
// address, or else a registered name with or without its domain, or the start of an ID. An address selects its interface only.
func (s Survey) FindContainers(text string) []Placed {
	hosts := make([]*Host, len(s.Hosts))
	for i := range s.Hosts {
		hosts[i] = &s.Hosts[i]
	}
	if at := strings.LastIndexByte(text, '@'); at > 0 {
		if named := s.FindHosts(text[at+1:]); named != nil {
			text, hosts = text[:at], named
		}
	}
	addr, _ := netip.ParseAddr(text)
	exact := func(_ *Host, c Interface) bool {
		return c.Name == text || c.ID == text || slices.ContainsFunc(c.Addresses, func(p netip.Prefix) bool { return p.Addr() == addr })
	}
	registered := func(h *Host, c Interface) bool {
		return slices.ContainsFunc(h.Names, func(n HostedName) bool {
			label, _, _ := strings.Cut(n.Name, ".")
			return n.Owner == c.ID && (strings.EqualFold(n.Name, strings.TrimSuffix(text, ".")) || strings.EqualFold(label, text))
		})
	}
	prefix := func(_ *Host, c Interface) bool { return len(text) >= minIDPrefix && strings.HasPrefix(c.ID, text) }
	for _, matches := range []func(*Host, Interface) bool{exact, registered, prefix} {
		if found := place(hosts, matches); found != nil {
			return found
		}
	}
	return nil
}

func place(hosts []*Host, matches func(*Host, Interface) bool) (found []Placed) {
	for _, h := range hosts {
		at := map[string]int{} // index in found, by ID
		for _, c := range h.Containers {
			if !matches(h, c) {
				continue
			}
			if _, known := at[c.ID]; !known {
				at[c.ID], found = len(found), append(found, Placed{Host: h})
			}
			found[at[c.ID]].Interfaces = append(found[at[c.ID]].Interfaces, c)
		}
	}
	return found
}

// FindContainer is like FindContainers, but returns an error for users unless exactly one container matches.
func (s Survey) FindContainer(text string) (Placed, error) {
	found := s.FindContainers(text)
	if len(found) == 1 {
		return found[0], nil
	}
	if len(found) > 1 {
		return Placed{}, BadRequest(fmt.Sprintf("%q names %d containers; choose one of them, or give an address: %s", text, len(found), some(Texts(found))))
	}
	var silent []string
	for _, h := range s.Hosts {
		if h.Silent != "" {
			silent = append(silent, h.Silent)
		}
	}
	if silent != nil {
		return Placed{}, BadRequest(fmt.Sprintf("no container is called %q on the hosts that answer: %s", text, some(silent)))
	}
	return Placed{}, BadRequest(fmt.Sprintf("no container is called %q; 'weave ps --all-hosts' lists them", text))
}

// some joins the first few of a list.
func some(list []string) string {
	const most = 5
	if len(list) > most {
		list = append(list[:most:most], fmt.Sprintf("and %d more", len(list)-most))
	}
	return strings.Join(list, ", ")
}
