package containers

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netavark"
)

// listWait is how long after the start a running Docker may take to list its containers.
const listWait = 2 * time.Second

// localNames holds the names that Docker resolves in its networks of other drivers. Docker itself cannot be asked, because it sends the
// names that it does not know to the outside.
type localNames struct {
	mu      sync.RWMutex
	of      engineNames
	awaited time.Time // until when the list of running containers is expected
}

// engineNames are names in lower case, by container ID and network.
type engineNames map[string]map[string][]string

// holders returns the containers that have a name in one of a container's networks.
func (n engineNames) holders(id, name string) (list []string) {
	for network := range n[id] {
		for other, names := range n {
			if slices.Contains(names[network], name) {
				list = append(list, other)
			}
		}
	}
	return list
}

// isLocal reports whether a short name stays the engine's for a container, even if weave has it too. That holds if a container in one of
// its local networks has the name, so that the `db` of one Compose project does not become that of all projects. It does not hold if that
// container has asked weave for the name, and is thus one of its replicas.
func (cs *Containers) isLocal(id, name string) bool {
	cs.local.mu.RLock()
	holders, dockers := cs.local.of.holders(id, name), cs.local.of[id] != nil
	cs.local.mu.RUnlock()
	if !dockers {
		holders = cs.podmanNames().holders(id, name)
	}
	full := cs.Cfg.Names.Domain.Qualify(name)
	return slices.ContainsFunc(holders, func(holder string) bool {
		if slices.ContainsFunc(cs.Ports.Of(holder), cs.inLocalNetwork) {
			return true
		}
		r, _ := cs.recordOf(holder)
		labelled := slices.ContainsFunc(strings.Fields(r.Labels[runtime.LabelHostname]), func(asked string) bool { return cs.sameName(asked, full) })
		return !labelled && !slices.ContainsFunc(cs.Ports.Of(holder), func(p ports.Port) bool {
			return p.Endpoint.ID != "" && slices.ContainsFunc(cs.Names.At(holder, p.Addresses[0].Addr()), func(has string) bool { return cs.sameName(has, full) })
		})
	})
}

// podmanNames returns the names in Podman's bridge networks. They are known without its service, and before a container starts.
func (cs *Containers) podmanNames() engineNames {
	return netavark.Names(netavark.NamesDir(cs.Cfg.Rootless))
}

// noteLocalNames records the local names of a container of Docker, whether or not it is attached.
func (cs *Containers) noteLocalNames(c runtime.Container) {
	if c.Engine != config.EngineDocker {
		return
	}
	networks := map[string][]string{}
	for _, e := range c.Endpoints {
		if p, weaves := cs.Ports.Endpoint(e.ID); weaves && !cs.inLocalNetwork(p) || !c.Running || runtime.Predefined(e.Network) {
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

// set replaces a container's names. Nil removes the container.
func (l *localNames) set(id string, networks map[string][]string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.of == nil {
		l.of = engineNames{}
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

// unsure reports whether isLocal may change once the running containers are listed, or the container is known.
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
