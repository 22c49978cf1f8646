package dns

import "net/netip"

// Claim returns the Name and Visible of a query's Meaning.
//
// Deprecated: Use [Index.Meaning]. Claim does not report [Meaning.Nearest].
func (x *Index) Claim(d Domain, name string, qtype uint16, by Asker) (full string, visible func(netip.Addr) bool) {
	m := x.Meaning(d, name, qtype, by)
	return m.Name, m.Visible
}
