package attach

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/policy"
)

// A holder is an endpoint of this host that has the label, or still has a grant.
type holder struct {
	owner    string
	name     string
	labelled []runtime.Container // those of its containers that have the label
	entries  []netip.Prefix
	faults   []string
	grants   map[uint16][]netip.Prefix // by the segments of its ports
}

func labelled(c runtime.Container) bool { return c.Labels[runtime.LabelAllow] != "" }

// holders returns the attached holders, without their grants.
func (k *Granter) holders() (list []*holder) {
	byOwner := map[string]*holder{}
	for _, p := range k.Ports.All() {
		h, known := byOwner[p.OwnerID()]
		if !known {
			h = k.holder(p.OwnerID())
			byOwner[h.owner] = h
		}
		if len(h.labelled) == 0 && len(p.Allowed) == 0 {
			continue
		}
		if h.grants == nil {
			h.grants = map[uint16][]netip.Prefix{}
			list = append(list, h)
		}
		h.grants[p.Segment] = nil
	}
	return list
}

// holder reads the labels of the containers in an owner's namespace.
func (k *Granter) holder(owner string) *holder {
	all := k.Members(owner)
	h := &holder{owner: owner, name: owner[:min(len(owner), inventory.ShownID)]}
	if len(all) > 0 {
		h.name = cmp.Or(all[0].Name, h.name)
	}
	h.labelled = slices.DeleteFunc(all, func(c runtime.Container) bool { return !labelled(c) })
	for _, c := range h.labelled {
		entries, err := runtime.AllowedBy(c.Labels)
		if err != nil {
			h.faults = append(h.faults, fmt.Sprintf("the container %s gets no further address: %v", cmp.Or(c.Name, h.name), err))
		}
		h.entries = append(h.entries, entries...)
	}
	slices.SortFunc(h.entries, netip.Prefix.Compare)
	h.entries = slices.Compact(h.entries)
	return h
}

func (h *holder) refuse(what, why string) {
	h.faults = append(h.faults, fmt.Sprintf("the container %s may not use %s of its label %s: %s", h.name, what, runtime.LabelAllow, why))
}

// grantUsable grants what is usable of each entry.
func (h *holder) grantUsable(zones []Zone) {
	for _, entry := range h.entries {
		var reasons []string
		for segment, had := range h.grants {
			left, why := usable(entry, segment, zones)
			h.grants[segment] = append(had, left...)
			reasons = append(reasons, why)
		}
		if why := slices.Min(reasons); why != "" { // no port may use it
			h.refuse(written(entry), why)
		}
	}
}

// withhold takes the addresses of members out of the grants. It reports the first in each entry that is meant to be the holder's alone.
func (h *holder) withhold(g given, own member, zones []Zone) {
	granted := h.all()
	inside := slices.DeleteFunc(g.addrs(), func(a netip.Addr) bool { return !contains(granted, a) })
	for _, entry := range h.entries {
		i := slices.IndexFunc(inside, func(a netip.Addr) bool {
			return entry.Contains(a) && (g.members[a].Host != own.Host || g.members[a].ID != own.ID)
		})
		if i >= 0 && reserves(entry, zones) {
			h.refuse(inside[i].String(), fmt.Sprintf("weave has given it to %s; choose another, or give that one another address", g.members[inside[i]].Name))
		}
	}
	for segment, list := range h.grants {
		for _, a := range inside {
			if len(list) <= 2*policy.MaxAllowed { // bounds the work
				list = without(list, single(a))
			} else {
				list = nil
				h.refuse("the subnets", tooSplit)
				break
			}
		}
		h.grants[segment] = tidy(list)
	}
	if len(h.all()) > policy.MaxAllowed {
		clear(h.grants)
		h.refuse("the subnets", tooSplit)
	}
}

const tooSplit = "too many members and networks lie within them; list smaller ones"

// all returns the grants of all segments.
func (h *holder) all() (list []netip.Prefix) {
	for _, granted := range h.grants {
		list = append(list, granted...)
	}
	return tidy(list)
}
