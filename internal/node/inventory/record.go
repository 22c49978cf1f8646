package inventory

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
)

// A Record describes how a container is attached.
type Record struct {
	Engine           string
	Name             string            // as reported by the engine
	Labels           map[string]string // as reported by the engine
	Owner            string            `json:"Ident"`      // of its addresses: its ID, or that of the container whose namespace it shares
	Dir              string            `json:",omitempty"` // see runtime.Container
	MAC              runtime.MAC
	MTU              int `json:",omitempty"` // 0 means the network's MTU
	Places           Places
	Had              []netip.Prefix `json:",omitempty"` // its last addresses from network drivers
	Joined           int64          `json:",omitempty"` // when it got the latest of Had, in seconds since 1970
	Fixed            []uint16       `json:",omitempty"` // the segments in which it asks a network driver for an address of the user's choice
	Names            []string       // for DNS
	Added            []string       `json:",omitempty"` // those of Names that are from dns-add
	Extras           []Extra        `json:",omitempty"` // what dns-add gave besides a name for all its addresses
	Unnamed          []Unnamed      `json:",omitempty"` // what could not be registered, because names were off
	Renamed          bool           `json:",omitempty"` // its host name stems from an earlier name
	WithoutDNS       bool           `json:",omitempty"` // it keeps its engine's name servers
	NoMulticastRoute bool
	RewriteHosts     bool
	ExtraHosts       []string // NAME:ADDRESS
}

// ShownID is the number of digits of an ID that engines display.
const ShownID = 12

// An Extra is a name from dns-add that has services or a given address. It is registered again whenever its container starts.
type Extra struct {
	Name     string
	Addr     netip.Addr    // invalid for all addresses of the container
	Foreign  bool          `json:",omitempty"` // Addr was not the container's, so the name does not depend on its addresses
	Role     dns.Role      `json:",omitempty"`
	Services []dns.Service `json:",omitempty"`
}

// Unnamed is a registration that had to wait, because names were off. It holds what a record lacks to make the container's names: they
// depend on the domain, and a later daemon may have no engine to ask.
type Unnamed struct {
	Hostname, Domain string
	Aliases          []string
	Addresses        []netip.Prefix // of a port from a network driver; nil stands for the record's Places
	Named            bool           // it has names of the user's choice in place of its own
}

// Add adds requested addresses and names.
func (r *Record) Add(specs []api.AddressSpec, names []string) {
	r.Places.Ask(specs)
	for _, name := range names {
		if !slices.Contains(r.Names, name) {
			r.Names = append(r.Names, name)
		}
	}
}

// Aliases returns a container's aliases. An engine may list its host name among them, which is left out if it stems from an earlier name.
func (r *Record) Aliases(c runtime.Container) []string {
	return slices.DeleteFunc(slices.Clone(c.Aliases), func(alias string) bool { return r.Renamed && alias == c.Hostname })
}

// Identify takes over the name and labels of a container that has its own namespace.
func (r *Record) Identify(c runtime.Container) {
	r.Engine = cmp.Or(c.Engine, r.Engine)
	r.Name = c.Name
	r.Labels = c.Labels
	r.Owner = c.ID
}

// SetFixed notes whether the user has chosen the container's address in a segment.
func (r *Record) SetFixed(segment uint16, fixed bool) {
	r.Fixed = slices.DeleteFunc(r.Fixed, func(s uint16) bool { return s == segment })
	if fixed {
		r.Fixed = append(r.Fixed, segment)
	}
}

// Keep notes addresses from a network driver to which the container can return. They replace its earlier ones in the same subnets.
func (r *Record) Keep(list []netip.Prefix, now time.Time) {
	r.Had = slices.DeleteFunc(r.Had, func(had netip.Prefix) bool { return runtime.InSubnet(list, had).IsValid() })
	r.Had = append(r.Had, list...)
	slices.SortFunc(r.Had, netip.Prefix.Compare)
	if r.Engine == "" {
		r.Joined = now.Unix()
	}
}

// clone returns a copy that shares only the labels, which never change.
func (r Record) clone() Record {
	r.Places = slices.Clone(r.Places)
	r.Had = slices.Clone(r.Had)
	r.Fixed = slices.Clone(r.Fixed)
	r.Names = slices.Clone(r.Names)
	r.Added = slices.Clone(r.Added)
	r.Extras = slices.Clone(r.Extras)
	r.Unnamed = slices.Clone(r.Unnamed)
	r.ExtraHosts = slices.Clone(r.ExtraHosts)
	return r
}
