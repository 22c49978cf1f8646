package members

import (
	"slices"

	"weave.example/weave/peer"
)

// Holder returns an endpoint that has a place now, on a host that matches.
func (t *Table) Holder(p Place, on func(peer.Name) bool) (Key, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k, e := range t.known {
		if i := slices.Index(e.Addrs, p.Addr); i >= 0 && (i >= len(e.Links) || e.Links[i].Segment == p.Segment) && on(k.Origin) {
			return k, true
		}
	}
	return Key{}, false
}
