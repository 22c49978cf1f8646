package policies

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/kubernetes/fakeapi"
)

// Under the ClusterRole of an earlier release, policies are enforced, and the inventory names the remedy. That needs no restart.
func TestEarlierRole(t *testing.T) {
	server := fakeapi.New()
	server.Put("/api/v1/namespaces/shop/services/web", kubernetes.Service{})
	var renewed atomic.Bool
	l := run(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !renewed.Load() && !slices.Contains(kinds, r.URL.Path) {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		server.ServeHTTP(w, r)
	}), &spy{calls: make(chan string, 100)}, "node1")
	await := func(want string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), soon)
		defer cancel()
		wait.Until(ctx, time.Millisecond, func() bool { return l.InForce() && strings.Contains(fmt.Sprint(l.Services()), want) })
		if ctx.Err() != nil {
			t.Fatalf("in force: %v; Services: %s, want %s", l.InForce(), fmt.Sprint(l.Services()), want)
		}
	}
	const remedy = "apply the ClusterRole"
	await(remedy)
	if _, err := l.Workloads(t.Context()); !strings.Contains(fmt.Sprint(err), remedy) {
		t.Errorf("Workloads: %v", err)
	}
	if away := l.Status().Away; away != "" {
		t.Errorf("the API server counts as away: %s", away)
	}
	renewed.Store(true)
	await("[shop/web] <nil>")
	server.Delete("/api/v1/namespaces/shop/services/web")
	await("[] <nil>")
}
