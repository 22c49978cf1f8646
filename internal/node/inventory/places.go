package inventory

import (
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
)

// Place is an address request and its result.
type Place struct {
	api.AddressSpec
	Got netip.Prefix // invalid until the request is filled
}

// Places are the address requests of one holder. They are stored in the state file.
type Places []Place

// Ask adds the specs that no place satisfies yet.
func (p *Places) Ask(specs []api.AddressSpec) {
	for _, s := range specs {
		if !slices.ContainsFunc(*p, func(at Place) bool { return at.meets(s) }) {
			*p = append(*p, Place{AddressSpec: s})
		}
	}
}

// meets reports whether p satisfies s.
func (p Place) meets(s api.AddressSpec) bool {
	return p.AddressSpec == s || (!s.Allocate && p.Got == s.Prefix)
}

// Addresses returns the addresses assigned so far.
func (p Places) Addresses() []netip.Prefix {
	var out []netip.Prefix
	for _, at := range p {
		if at.Got.IsValid() && !slices.Contains(out, at.Got) {
			out = append(out, at.Got)
		}
	}
	return out
}

// Chosen reports whether the user has chosen one of the addresses.
func (p Places) Chosen() bool {
	return slices.ContainsFunc(p, func(at Place) bool { return !at.Allocate })
}

// Given returns the address assigned for each of specs, in order.
func (p Places) Given(specs []api.AddressSpec) []netip.Prefix {
	var out []netip.Prefix
	for _, s := range specs {
		if i := slices.IndexFunc(p, func(at Place) bool { return at.meets(s) }); i >= 0 {
			out = append(out, p[i].Got)
		}
	}
	return out
}

// Drop removes the places that have one of the listed addresses.
func (p *Places) Drop(list []netip.Prefix) {
	*p = slices.DeleteFunc(*p, func(at Place) bool { return slices.Contains(list, at.Got) })
}
