package containers

import (
	"cmp"
	"net/netip"
	"slices"
	"time"
)

// maxUnwatched limits the records of stopped containers whose removal no engine may report.
const maxUnwatched = 1024

// keep records the addresses that a network driver gave a container. They replace its earlier ones in the same subnets.
func (cs *Containers) keep(id string, list []netip.Prefix) {
	r, known := cs.recordOf(id)
	if !known {
		return
	}
	r.Had = append(slices.DeleteFunc(r.Had, func(had netip.Prefix) bool { return inSubnet(list, had).IsValid() }), list...)
	slices.SortFunc(r.Had, netip.Prefix.Compare)
	if r.Engine == "" {
		r.Joined = time.Now().Unix()
	}
	cs.saveRecord(id, r)
	if ids := cs.unwatched(); len(ids) > maxUnwatched {
		joined := func(id string) int64 { r, _ := cs.recordOf(id); return r.Joined }
		cs.deleteRecord(slices.MinFunc(ids, func(a, b string) int { return cmp.Compare(joined(a), joined(b)) }))
	}
}

// inSubnet returns the first address of list that has the subnet of p, or the zero Prefix.
func inSubnet(list []netip.Prefix, p netip.Prefix) netip.Prefix {
	for _, had := range list {
		if had.Masked() == p.Masked() {
			return had
		}
	}
	return netip.Prefix{}
}

// Had implements endpoints.Wiring.
func (cs *Containers) Had(id string) []netip.Prefix {
	r, _ := cs.recordOf(id)
	return r.Had
}

// kept returns the addresses of all recorded containers, running or not.
func (cs *Containers) kept() map[netip.Addr]bool {
	cs.recording.Lock()
	defer cs.recording.Unlock()
	all := make(map[netip.Addr]bool, len(cs.records))
	for _, r := range cs.records {
		for _, at := range r.Places {
			all[at.Got.Addr()] = true
		}
		for _, p := range r.Had {
			all[p.Addr()] = true
		}
	}
	return all
}

// keptInRange returns the addresses that the allocator chooses last.
func (cs *Containers) keptInRange() map[netip.Addr]bool {
	all := cs.kept()
	if cs.Subnets != nil {
		cs.Subnets.AddStocked(all)
	}
	return all
}

// unwatched returns the stopped containers that only Podman's network driver has reported.
func (cs *Containers) unwatched() []string {
	return slices.DeleteFunc(cs.containersOf(""), func(id string) bool { return cs.Ports.Has(id) || len(cs.Had(id)) == 0 })
}

// stoppedInPlugin returns those of unwatched that belong to an engine.
func (cs *Containers) stoppedInPlugin(e *engine) []string {
	if !e.RenamesPlugins {
		return nil
	}
	return cs.unwatched()
}
