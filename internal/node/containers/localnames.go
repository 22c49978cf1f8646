package containers

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/runtime"
)

// localNames holds the names that Docker resolves in its networks of other drivers. Such a name stays Docker's even if weave has it too, so
// that the `db` of one Compose project does not become that of all projects. Docker itself cannot be asked, because it sends the names that
// it does not know to the outside.
type localNames struct {
	mu sync.RWMutex
	of map[string]map[string][]string // names in lower case, by container ID and network
}

// noteLocalNames records the local names of a container, whether or not it is attached.
func (cs *Containers) noteLocalNames(c runtime.Container) {
	networks := map[string][]string{}
	for _, e := range c.Endpoints {
		if _, weaves := cs.Ports.Endpoint(e.ID); weaves || !c.Running || c.Engine != config.EngineDocker || runtime.Predefined(e.Network) {
			continue
		}
		for _, name := range append([]string{c.Name, c.Hostname}, e.Aliases...) {
			networks[e.Network] = append(networks[e.Network], strings.ToLower(name))
		}
	}
	cs.local.set(c.ID, networks)
}

// noteRunning replaces all local names by those of an engine's running containers.
func (cs *Containers) noteRunning(e *engine, running []runtime.Container) {
	if e.Name != config.EngineDocker {
		return
	}
	alive := map[string]bool{}
	for _, c := range running {
		alive[c.ID] = true
		cs.noteLocalNames(c)
	}
	cs.local.keep(alive)
}

// set replaces a container's names.
func (l *localNames) set(id string, networks map[string][]string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.of == nil {
		l.of = map[string]map[string][]string{}
	}
	if l.of[id] = networks; len(networks) == 0 {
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
}

// has reports whether one of a container's networks has a name.
func (l *localNames) has(id, name string) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for network := range l.of[id] {
		for _, other := range l.of {
			if slices.Contains(other[network], name) {
				return true
			}
		}
	}
	return false
}
