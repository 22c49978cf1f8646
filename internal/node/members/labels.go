package members

import (
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
)

// Labels implements api.ListLabels.
func (t *Table) Labels() (all []api.ContainerLabels) {
	for k, e := range t.All() {
		if k.Origin.IsZero() || k.ID == api.HostOwner {
			continue
		}
		ports := e.Profile.Ports
		for _, c := range e.Containers {
			ports = slices.Concat(ports, c.Profile.Ports)
		}
		all = append(all, api.ContainerLabels{Peer: k.Origin.String(), ID: k.ID, Labels: e.Labels, Ports: runtime.ExposedPorts(ports)})
	}
	return all
}
