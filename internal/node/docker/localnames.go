package docker

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/containers"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/runtime"
)

// listWait is how long after the start a running Docker may take to list its containers.
const listWait = 2 * time.Second

// localNames holds the names that Docker resolves in its networks of other drivers. Docker itself cannot be asked, because it sends the
// names that it does not know to the outside.
type localNames struct {
	mu      sync.RWMutex
	of      runtime.LocalNames
	awaited time.Time // until when the list of running containers is expected
}

// Neighbours implements containers.Quirks.
func (d *Part) Neighbours(id, name string) (list []containers.Neighbour, ok bool) {
	d.local.mu.RLock()
	holders, ok := d.local.of.Holders(id, name), d.local.of[id] != nil
	d.local.mu.RUnlock()
	for _, holder := range holders {
		list = append(list, containers.Neighbour{ID: holder, Private: slices.ContainsFunc(d.Ports.Of(holder), d.imported)})
	}
	return list, ok
}

// Unsure implements containers.Quirks.
func (d *Part) Unsure(p ports.Port, engine, name string) bool {
	return (p.Endpoint.Driver == ports.Docker || engine == config.EngineDocker) && d.local.unsure(p.OwnerID(), name)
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
	d.local.set(c.ID, networks)
}

// set replaces a container's names. Nil removes the container.
func (l *localNames) set(id string, networks map[string][]string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.of == nil {
		l.of = runtime.LocalNames{}
	}
	if l.of[id] = networks; networks == nil {
		delete(l.of, id)
	}
}

// leave removes a container from a network.
func (l *localNames) leave(id, network string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.of[id], network)
}

// keep removes all containers but these.
func (l *localNames) keep(ids map[string]bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.of, func(id string, _ map[string][]string) bool { return !ids[id] })
	l.awaited = time.Time{}
}

// unsure reports whether Neighbours may change once the running containers are listed, or the container is known.
func (l *localNames) unsure(id, name string) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.of[id] != nil {
		return false
	}
	for _, other := range l.of {
		for _, names := range other {
			if slices.Contains(names, name) {
				return true
			}
		}
	}
	return time.Now().Before(l.awaited)
}
