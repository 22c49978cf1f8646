package docker

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
)

const (
	// listWait is how long after the start a running Docker may take to list its containers.
	listWait = 2 * time.Second
	// describeWait is how long after a port's last change Docker may take to describe its container.
	describeWait = 5 * time.Second
)

// localNames holds the names that Docker resolves in its networks of other drivers. Docker itself cannot be asked, because it sends the
// names that it does not know to the outside.
type localNames struct {
	mu      sync.RWMutex
	of      runtime.LocalNames
	order   map[string][]runtime.Endpoint // by container ID; the slices are immutable
	awaited time.Time                     // until when the list of running containers is expected
}

// Neighbours implements names.LocalNames.
func (d *Part) Neighbours(id, name string) (list []names.Neighbour, ok bool) {
	d.local.mu.RLock()
	for network, holder := range d.local.of.Holders(id, name) {
		list = append(list, names.Neighbour{ID: holder, Network: network})
	}
	ok = d.local.of[id] != nil
	d.local.mu.RUnlock()
	for i, n := range list {
		list[i].Private = slices.ContainsFunc(d.Ports.Of(n.ID), d.imported)
	}
	return list, ok
}

// SearchOrder implements names.LocalNames.
func (d *Part) SearchOrder(id string) []runtime.Endpoint {
	d.local.mu.RLock()
	defer d.local.mu.RUnlock()
	return d.local.order[id]
}

// Unsure implements names.LocalNames.
func (d *Part) Unsure(p ports.Port, engine string) bool {
	if d.engine == nil || p.Endpoint.Driver != ports.Docker && engine != config.EngineDocker {
		return false
	}
	d.local.mu.RLock()
	defer d.local.mu.RUnlock()
	return d.local.of[p.OwnerID()] == nil && (time.Now().Before(d.local.awaited) || p.Endpoint.Driver == ports.Docker && p.Age() < describeWait)
}

// searchOrder sorts endpoints as Docker sorts those of its bridges: by priority, then those with a way out, then those with both versions
// of IP, then by name.
func (d *Part) searchOrder(list []runtime.Endpoint) []runtime.Endpoint {
	gateways := func(e runtime.Endpoint) int {
		if p, weaves := d.Ports.Endpoint(e.ID); weaves {
			n := d.Catalogue.List().Get(d.Networks.ID(p.Endpoint))
			e.Gateway = n == nil || !n.Internal
		}
		switch {
		case !e.Gateway:
			return 0
		case !e.DualStack:
			return 1
		}
		return 2
	}
	return slices.SortedFunc(slices.Values(list), func(a, b runtime.Endpoint) int {
		return cmp.Or(cmp.Compare(b.Priority, a.Priority), cmp.Compare(gateways(b), gateways(a)), strings.Compare(a.Network, b.Network))
	})
}

// noteLocalNames records the local names of a container, whether or not it is attached.
func (d *Part) noteLocalNames(c runtime.Container) {
	networks := map[string][]string{}
	for _, e := range c.Endpoints {
		if p, weaves := d.Ports.Endpoint(e.ID); weaves && !d.imported(p) || !c.Running || runtime.Predefined(e.Network) {
			continue
		}
		for _, name := range append([]string{c.Name, c.Hostname}, e.Aliases...) {
			networks[e.Network] = append(networks[e.Network], strings.ToLower(name))
		}
	}
	d.local.set(c.ID, networks, d.searchOrder(c.Endpoints))
}

// set replaces a container's names. Nil removes the container.
func (l *localNames) set(id string, networks map[string][]string, order []runtime.Endpoint) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.of == nil {
		l.of, l.order = runtime.LocalNames{}, map[string][]runtime.Endpoint{}
	}
	if l.of[id], l.order[id] = networks, order; networks == nil {
		delete(l.of, id)
		delete(l.order, id)
	}
}

// leave removes a container from a network.
func (l *localNames) leave(id, network string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.of[id], network)
	if order, ok := l.order[id]; ok {
		l.order[id] = slices.DeleteFunc(slices.Clone(order), func(e runtime.Endpoint) bool { return e.Network == network })
	}
}

// keep removes all containers but these.
func (l *localNames) keep(ids map[string]bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.of, func(id string, _ map[string][]string) bool { return !ids[id] })
	maps.DeleteFunc(l.order, func(id string, _ []runtime.Endpoint) bool { return !ids[id] })
	l.awaited = time.Time{}
}
