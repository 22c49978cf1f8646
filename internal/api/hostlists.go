package api

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
)

// Awaited reports whether a survey still waits for the host's first answer.
func (h Host) Awaited() bool { return h.Silent == "" && h.Version == "" }

// Label returns the name by which users know a link's other end.
func (l Link) Label() string { return cmp.Or(l.NickName, l.Peer, l.Address) }

// HostSummary is a row of `weave status --all-hosts`.
type HostSummary struct {
	Name, NickName string
	Error          string `json:",omitempty"` // why the host has not described itself; the numbers are 0 then
	Version        string
	Rootless       bool
	Containers     int
	Links          int
	Established    int // of the links
	Problems       []string
}

// Summary counts a host's containers and links.
func (h Host) Summary() HostSummary {
	s := HostSummary{Name: h.Name, NickName: h.NickName, Error: h.absence(), Version: h.Version, Rootless: h.Rootless, Problems: h.AllProblems()}
	if s.Error != "" {
		return s
	}
	s.Containers, s.Links = CountContainers(h.Containers), len(h.Links)
	for _, l := range h.Links {
		if l.State == StateEstablished {
			s.Established++
		}
	}
	return s
}

// CountContainers returns the number of containers that have the interfaces.
func CountContainers(interfaces []Interface) int {
	ids := map[string]bool{}
	for _, c := range interfaces {
		ids[c.ID] = true
	}
	return len(ids)
}

// absence says why a host has not described itself, or returns "".
func (h Host) absence() string {
	if h.Awaited() {
		return h.Label() + " has not answered yet"
	}
	return h.Silent
}

// byLabel returns the hosts in the order of their nicknames.
func (s Survey) byLabel() []Host {
	return slices.SortedStableFunc(slices.Values(s.Hosts), func(a, b Host) int { return strings.Compare(a.Label(), b.Label()) })
}

// Summaries returns the data of `weave status --all-hosts`.
func (s Survey) Summaries() []HostSummary {
	list := []HostSummary{}
	for _, h := range s.WithoutSymptoms().byLabel() {
		row := h.Summary()
		if h.Name == s.Self { // all hosts have the same networks
			row.Problems = append(row.Problems, s.Conflicts()...)
		}
		list = append(list, row)
	}
	return list
}

// HostContainers is one host's part of `weave ps --all-hosts`.
type HostContainers struct {
	Name, NickName string
	Error          string `json:",omitempty"` // why the host has not described itself
	Containers     []ListedInterface
}

// ListedInterface is an Interface without its rate.
type ListedInterface struct {
	ID, Name, Network, MAC string
	Addresses              []netip.Prefix
	Health                 string            `json:",omitempty"`
	Labels                 map[string]string `json:",omitempty"`
	Ports                  []string          `json:",omitempty"`
}

// ListContainers returns the containers of each host, sorted by name, with those of the labels that are theirs.
func (s Survey) ListContainers(labels ...ContainerLabels) []HostContainers {
	known := map[[2]string]ContainerLabels{}
	for _, one := range labels {
		known[[2]string{one.Peer, one.ID}] = one
	}
	list := []HostContainers{}
	for _, h := range s.byLabel() {
		own := []ListedInterface{}
		for _, c := range h.Containers {
			more := known[[2]string{h.Name, c.ID}]
			own = append(own, ListedInterface{c.ID, c.Name, c.Network, c.MAC, append([]netip.Prefix{}, c.Addresses...), c.Health, more.Labels, more.Ports})
		}
		slices.SortStableFunc(own, func(a, b ListedInterface) int { return strings.Compare(a.Name, b.Name) })
		list = append(list, HostContainers{h.Name, h.NickName, h.absence(), own})
	}
	return list
}
