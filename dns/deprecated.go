package dns

import "net/netip"

// Claim returns the Name and Visible of a query's Meaning.
//
// Deprecated: Use [Index.Meaning], which also tells whether the query is for the nearest holders.
func (x *Index) Claim(d Domain, name string, qtype uint16, by Asker) (full string, visible func(netip.Addr) bool) {
	m := x.Meaning(d, name, qtype, by)
	return m.Name, m.Visible
}
