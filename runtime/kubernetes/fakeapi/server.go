package fakeapi

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
)

// Server is the fake API server. It implements http.Handler.
type Server struct {
	mu      sync.Mutex
	version int
	objects map[string]object // by path
	events  []event           // all events after oldest
	oldest  int               // earlier versions have expired
	changed chan struct{}     // closed at the next change
	refuse  int               // status of all responses, or 0 for normal service
	cut     chan struct{}     // closed when connections are cut
	asked   []string
}

type object = map[string]any

type event struct {
	Type    string `json:"type"`
	Object  object `json:"object"`
	version int
	path    string
}

// New returns a server without objects.
func New() *Server {
	return &Server{version: 1, objects: map[string]object{}, changed: make(chan struct{}), cut: make(chan struct{})}
}

// Put creates or replaces the object at path, which ends in the object's name. value is encoded as JSON.
func (s *Server) Put(path string, value any) {
	text, err := json.Marshal(value)
	var o object
	if err == nil {
		err = json.Unmarshal(text, &o)
	}
	if err != nil {
		panic(fmt.Sprintf("fakeapi: %s: %v", path, err)) // a mistake in the test
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.put(path, o)
}

// Delete removes an object, if it exists.
func (s *Server) Delete(path string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o, there := s.objects[path]
	if !there {
		return
	}
	delete(s.objects, path)
	s.version++
	o = maps.Clone(o)
	meta := maps.Clone(o["metadata"].(object))
	meta["resourceVersion"] = fmt.Sprint(s.version)
	o["metadata"] = meta
	s.publish(event{"DELETED", o, s.version, path})
}

// Forget drops the history. A watch that starts from an earlier version gets status 410.
func (s *Server) Forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.version++
	s.events, s.oldest = nil, s.version
}

// Cut aborts all watches in the middle of an event.
func (s *Server) Cut() {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.cut)
	s.cut = make(chan struct{})
}

// Refuse makes all later requests fail with an HTTP status; 0 restores service. Open watches continue.
func (s *Server) Refuse(status int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refuse = status
}

// Asked returns the method, path and query of each request since the last call.
func (s *Server) Asked() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	asked := s.asked
	s.asked = nil
	return asked
}

// put stores an object with a new version, and with the name and namespace from path. s.mu must be held.
func (s *Server) put(path string, o object) {
	kind := "ADDED"
	if _, there := s.objects[path]; there {
		kind = "MODIFIED"
	}
	s.version++
	meta, _ := o["metadata"].(object)
	meta = maps.Clone(meta)
	if meta == nil {
		meta = object{}
	}
	where := parsePath(path)
	meta["name"], meta["resourceVersion"] = where.name, fmt.Sprint(s.version)
	if where.namespace != "" {
		meta["namespace"] = where.namespace
	}
	o = maps.Clone(o)
	o["metadata"] = meta
	s.objects[path] = o
	s.publish(event{kind, o, s.version, path})
}

func (s *Server) publish(e event) {
	s.events = append(s.events, e)
	close(s.changed)
	s.changed = make(chan struct{})
}

// location is a parsed API path.
type location struct{ group, namespace, resource, name string }

// parsePath parses paths from /api/v1/pods to /apis/GROUP/VERSION/namespaces/NAMESPACE/RESOURCE/NAME.
func parsePath(path string) location {
	parts := strings.Split(strings.Trim(path, "/"), "/")
	n := 2
	if parts[0] == "apis" {
		n = 3
	}
	if len(parts) <= n {
		return location{}
	}
	l := location{group: strings.Join(parts[:n], "/")}
	parts = parts[n:]
	if parts[0] == "namespaces" && len(parts) > 2 {
		l.namespace, parts = parts[1], parts[2:]
	}
	l.resource = parts[0]
	if len(parts) > 1 {
		l.name = parts[1]
	}
	return l
}

// holds reports whether the object at path belongs to the collection l.
func (l location) holds(path string) bool {
	o := parsePath(path)
	return o.group == l.group && o.resource == l.resource && (l.namespace == "" || l.namespace == o.namespace)
}

// list returns a page of a collection. The continue token is the offset of the next page. s.mu must be held.
func (s *Server) list(l location, begin, limit int) object {
	paths := slices.Sorted(maps.Keys(s.objects))
	paths = slices.DeleteFunc(paths, func(p string) bool { return !l.holds(p) })
	meta := object{"resourceVersion": fmt.Sprint(s.version)}
	end := len(paths)
	if limit > 0 && begin+limit < end {
		end = begin + limit
		meta["continue"] = fmt.Sprint(end)
	}
	items := []object{}
	for _, p := range paths[min(begin, end):end] {
		items = append(items, s.objects[p])
	}
	return object{"kind": "List", "metadata": meta, "items": items}
}
