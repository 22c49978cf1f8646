package api

import (
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
)

// The routes of earlier releases, which programs call directly, still exist.
func TestPromisedRoutes(t *testing.T) {
	text, err := os.ReadFile("../../cmd/weave/testdata/promises.txt")
	if err != nil {
		t.Fatal(err)
	}
	s := &Server{backends: Backends{
		Reporter: struct{ Reporter }{}, Peers: struct{ Peers }{}, Members: struct{ Members }{}, Attacher: struct{ Attacher }{},
		Lifecycle: struct{ Lifecycle }{}, Secrets: struct{ Secrets }{}, Inviter: struct{ Inviter }{}, Holders: struct{ Holders }{},
		Space: struct{ Space }{}, Names: struct{ Names }{}, Hooks: struct{ Hooks }{}, Proxies: struct{ Proxies }{},
		Endpoints: struct{ Endpoints }{}, Networks: struct{ Networks }{}, Pods: struct{ Pods }{},
		Clients: struct{ Clients }{}, Surveyor: struct{ Surveyor }{}, Capturer: struct{ Capturer }{}, Tracer: struct{ Tracer }{}, AllHosts: struct{ AllHosts }{},
		Exposer: struct{ Exposer }{}, Services: struct{ PortServices }{}, Policies: struct{ Policies }{}, States: struct{ States }{}, Metrics: http.NotFoundHandler(),
	}}
	mux := s.withPageAddress(s.writeRoutes())
	count := 0
	for line := range strings.Lines(string(text)) {
		route, ok := strings.CutPrefix(strings.TrimSpace(line), "route ")
		if !ok {
			continue
		}
		count++
		method, path, _ := strings.Cut(regexp.MustCompile(`\{\w+\}`).ReplaceAllString(route, "1"), " ")
		if _, pattern := mux.Handler(httptest.NewRequest(method, path, nil)); pattern != route {
			t.Errorf("%s: answered by %q", route, pattern)
		}
	}
	if count == 0 {
		t.Error("the list has no routes")
	}
}
