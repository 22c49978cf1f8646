package config

import (
	"slices"

	"weave.example/weave/dns"
)

// Same reports whether the short or qualified name a equals the qualified name b.
func (c NameConfig) Same(a, b string) bool {
	return dns.Canonical(c.Domain.Qualify(a)) == dns.Canonical(b)
}

// Among reports whether the qualified name is among the short or qualified names of list.
func (c NameConfig) Among(list []string, name string) bool {
	return slices.ContainsFunc(list, func(a string) bool { return c.Same(a, name) })
}
