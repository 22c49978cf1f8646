package netns

import (
	"errors"
	"maps"
	"slices"

	vnl "github.com/vishvananda/netlink"
)

// LocalBridges finds the bridges that lead only to this host's containers and virtual machines, by their indexes. Such a bridge has only
// veths and TAPs as ports, and no default route. Only those count whose name passes. It needs no privileges.
func LocalBridges(h *vnl.Handle, passes func(name string) bool) (map[int]bool, error) {
	links, err := Retry(h.LinkList)
	if err != nil {
		return nil, err
	}
	local := map[int]bool{}
	for _, l := range links {
		local[l.Attrs().Index] = l.Type() == "bridge" && passes(l.Attrs().Name)
	}
	for _, l := range links {
		if l.Type() != "veth" && l.Type() != "tuntap" {
			local[l.Attrs().MasterIndex] = false
		}
	}
	if !slices.Contains(slices.Collect(maps.Values(local)), true) {
		return nil, nil
	}
	// The routes of all tables count. A router may have a million, so none is kept.
	err = h.RouteListFilteredIter(vnl.FAMILY_ALL, &vnl.Route{}, vnl.RT_FILTER_TABLE, func(r vnl.Route) bool {
		if to, ok := Prefix(r.Dst); ok && to.Bits() == 0 {
			local[r.LinkIndex] = false
			for _, hop := range r.MultiPath {
				local[hop.LinkIndex] = false
			}
		}
		return true
	})
	if err != nil && !errors.Is(err, vnl.ErrDumpInterrupted) {
		return nil, err
	}
	return local, nil
}
