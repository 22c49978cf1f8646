package inventory

import (
	"context"
	"slices"
	"sync"

	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
)

// services knows the services of Compose of which an engine has containers, running or not.
type services struct {
	mu     sync.RWMutex
	of     map[string]string // by the container's ID
	count  map[string]int    // of containers
	failed bool              // the last load has failed
}

// load replaces all services by those of the engine's containers.
func (s *services) load(ctx context.Context, client runtime.Engine) (err error) {
	var all []runtime.Container
	if inventory, ok := client.(runtime.Inventory); ok {
		all, err = inventory.All(ctx)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.of = map[string]string{}
	s.count = map[string]int{}
	s.failed = err != nil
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

// HasService reports whether an engine has a container of a service, as runtime.Container.ReplicaOf names it. It does not ask them, and
// leaves out an engine that runs without its service, since that reports no removal. unsure says that an engine's list is missing.
func (all Engines) HasService(service string) (has, unsure bool) {
	for _, e := range all {
		e.services.mu.RLock()
		if !e.state.Load().optional {
			has = has || e.services.count[service] > 0
			unsure = unsure || e.services.failed
		}
		e.services.mu.RUnlock()
	}
	return has, unsure || all.Listing()
}

// Listing reports whether HasService still waits for an engine's first list.
func (all Engines) Listing() bool {
	return slices.ContainsFunc(all, func(e *Engine) bool {
		e.services.mu.RLock()
		defer e.services.mu.RUnlock()
		return e.services.of == nil && (!wait.IsClosed(e.tried) || e.Connected())
	})
}
