package members

import (
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
)

// ServiceOf returns the runtime.Container.Service of a host's endpoint, or "".
func (t *Table) ServiceOf(host peer.Name, id string) string {
	e := t.Get(Key{host, id})
	if len(e.Names) == 0 {
		return ""
	}
	return runtime.Container{Name: e.Names[0], Labels: e.Labels}.Service()
}

// Projects returns the projects of Compose that have an endpoint.
func (t *Table) Projects() map[string]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := map[string]bool{}
	for _, e := range t.known {
		all[runtime.Container{Labels: e.Labels}.Project()] = true
	}
	delete(all, "")
	return all
}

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
