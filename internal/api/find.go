package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"weave.example/weave/internal/util/spelling"
)

// Label returns the name by which users know a host.
func (h Host) Label() string { return cmp.Or(h.NickName, h.Name) }

// NoNetwork returns the error for the name of a network that is not among those that were created.
func NoNetwork(name string, created []string) error {
	known := slices.Compact(slices.Sorted(slices.Values(append(created, DefaultNetwork))))
	if near := spelling.Closest(name, known); near != "" {
		return Invalid(fmt.Sprintf("there is no network %q; did you mean %s?", name, near))
	}
	return Invalid(fmt.Sprintf("there is no network %.140q; create it, or choose from %s", name, Some(known)))
}

// CheckNetwork returns an error unless name is "" or that of a network.
func (c Catalogue) CheckNetwork(name string) error {
	var names []string
	for _, n := range c.Networks {
		names = append(names, n.Name)
	}
	if name == "" || slices.Contains(names, name) {
		return nil
	}
	return NoNetwork(name, names)
}

// FindHosts returns the hosts with a name or nickname.
func (s Survey) FindHosts(text string) (found []*Host) {
	for i, h := range s.Hosts {
		if isHost(text, h.Name, h.NickName) {
			found = append(found, &s.Hosts[i])
		}
	}
	return found
}

// Some joins the first few of a list.
func Some(list []string) string {
	const most = 5
	if len(list) > most {
		list = append(list[:most:most], fmt.Sprintf("and %d more", len(list)-most))
	}
	return strings.Join(list, ", ")
}

// In reports whether the interface is in a network. Those in a shared network are in the default network too.
func (c Interface) In(network string) bool {
	return c.Network == network || network == DefaultNetwork && c.Segment == 0
}

// OwnInterfaces returns the host's own interfaces in all networks.
func (h Host) OwnInterfaces() []Interface {
	return append([]Interface{{Network: DefaultNetwork, Addresses: h.Addresses}}, h.Joined...)
}

// SegmentOf returns the segment of a network, or 0.
func (c Catalogue) SegmentOf(network string) uint16 {
	for _, n := range c.Networks {
		if n.Name == network {
			return n.Segment
		}
	}
	return 0
}
