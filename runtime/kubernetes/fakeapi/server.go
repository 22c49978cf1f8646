package fakeapi

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
)

// Server is an http.Handler.
type Server struct {
	mu      sync.Mutex
	version int
	objects map[string]object // by path
	events  []event           // later than oldest
	oldest  int               // versions before it are forgotten
	changed chan struct{}     // closed at the next change
	refuse  int               // status of all answers; 0: none is refused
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

// New has no objects.
func New() *Server {
	return &Server{version: 1, objects: map[string]object{}, changed: make(chan struct{}), cut: make(chan struct{})}
}

// Put creates an object or replaces it. path is its own, with its name; value is anything that is JSON afterwards.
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

// Delete removes an object, if it is there.
func (s *Server) Delete(path string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.remove(path)
}

// Forget drops the history: whoever watches from an earlier version is told to list anew.
func (s *Server) Forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.version++
	s.events, s.oldest = nil, s.version
}

// Cut ends all watches without a word, in the middle of an event.
func (s *Server) Cut() {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.cut)
	s.cut = make(chan struct{})
}

// Refuse answers all requests with an HTTP status from now on; 0 ends that. Watches that are there go on.
func (s *Server) Refuse(status int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refuse = status
}

// Asked lists the requests since the last call: method, path and query.
func (s *Server) Asked() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	asked := s.asked
	s.asked = nil
	return asked
}

// put gives an object its version, and its name and namespace by the path. The lock is held.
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
	s.tell(event{kind, o, s.version, path})
}

func (s *Server) remove(path string) {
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
	s.tell(event{"DELETED", o, s.version, path})
}

func (s *Server) tell(e event) {
	s.events = append(s.events, e)
	close(s.changed)
	s.changed = make(chan struct{})
}

// location is what a path of the API says.
type location struct{ group, namespace, resource, name string }

// parsePath reads /api/v1/pods, /apis/GROUP/VERSION/namespaces/NAMESPACE/RESOURCE/NAME and what is between them.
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

// holds tells whether the object at a path is of this collection.
func (l location) holds(path string) bool {
	o := parsePath(path)
	return o.group == l.group && o.resource == l.resource && (l.namespace == "" || l.namespace == o.namespace)
}

// list is a page of a collection. The place to go on is the number of objects before it. The lock is held.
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

func status(w http.ResponseWriter, code int, reason, message string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(object{"kind": "Status", "status": "Failure", "code": code, "reason": reason, "message": message})
}
