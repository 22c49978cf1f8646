package docker

import (
	"slices"
	"strings"

	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/runtime"
)

// Docker still resolves the names of a container that has lost its interface, although another container may have the address by now.

// staleNames returns those names, each with the networks in which it is stale.
func (d *Part) staleNames() map[string][]string {
	names := map[string][]string{}
	networks := slices.DeleteFunc(slices.Clone(d.audit.networks), func(n runtime.EngineNetwork) bool { return !d.drives(n) })
	for _, noted := range d.audit.running.Range {
		c := noted.(*runtime.Container)
		for _, n := range networks {
			e, _ := endpointIn(*c, n.Name)
			if _, known := d.Ports.Endpoint(e.ID); known || e.ID == "" {
				continue
			}
			for _, name := range append([]string{c.Name, c.Hostname}, e.Aliases...) {
				name = strings.ToLower(name)
				names[name] = append(names[name], n.Name)
			}
		}
	}
	return names
}

// Misleads implements names.LocalNames.
func (d *Part) Misleads(id, name string) bool {
	stale := d.audit.staleNames.Load()
	if stale == nil || len(*stale) == 0 {
		return false
	}
	neighbours, _ := d.Neighbours(id, name)
	if slices.ContainsFunc(neighbours, func(n names.Neighbour) bool { return !slices.Contains((*stale)[name], n.Network) }) {
		return false
	}
	return slices.ContainsFunc(d.SearchOrder(id), func(e runtime.Endpoint) bool {
		return slices.Contains((*stale)[strings.TrimSuffix(name, "."+strings.ToLower(e.Network))], e.Network)
	})
}

// Recheck schedules an audit, for a change of which Docker sends no event.
func (d *Part) Recheck() { queue.Wake(d.audit.due) }
