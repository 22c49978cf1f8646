package engines

import (
	"context"
	"slices"
	"sync"

	"weave.example/weave/runtime"
)

// services knows the services of Compose of which an engine has containers, running or not.
type services struct {
	mu    sync.RWMutex
	of    map[string]string // by the container's ID
	count map[string]int    // of containers
}

// load replaces all services by those of the engine's containers.
func (s *services) load(ctx context.Context, client runtime.Engine) error {
	inventory, ok := client.(runtime.Inventory)
	if !ok {
		return nil
	}
	all, err := inventory.All(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.of = map[string]string{}
	s.count = map[string]int{}
	for _, c := range all {
		s.add(c.ID, c.ReplicaOf())
	}
	return err
}

// notice follows an event. It may repeat what load has seen.
func (s *services) notice(ev runtime.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	service, known := s.of[ev.ID]
	switch {
	case ev.Change == runtime.Created && s.of != nil:
		s.add(ev.ID, ev.Service)
	case ev.Change == runtime.Removed && known:
		delete(s.of, ev.ID)
		s.count[service]--
		if s.count[service] == 0 {
			delete(s.count, service)
		}
	}
}

func (s *services) add(id, service string) {
	if service != "" && s.of[id] == "" {
		s.of[id] = service
		s.count[service]++
	}
}

// HasService reports whether a connected engine has a container of a service, as runtime.Container.ReplicaOf names it. It does not ask them.
func (all Set) HasService(service string) bool {
	return slices.ContainsFunc(all, func(e *Engine) bool {
		e.services.mu.RLock()
		defer e.services.mu.RUnlock()
		return e.Connected() && e.services.count[service] > 0
	})
}
