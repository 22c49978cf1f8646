package client_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/kubernetes/client"
	"weave.example/weave/runtime/kubernetes/fakeapi"
)

const timeout = 20 * time.Second

type podUpdate = client.Update[*kubernetes.Pod]

// followed is a feed of pods with its updates and errors.
type followed struct {
	t       *testing.T
	api     *fakeapi.Server
	updates chan podUpdate
	trouble chan error
	now     map[string]string // the label "v" by pod name, according to the updates
}

func follow(t *testing.T, api *fakeapi.Server) *followed {
	t.Helper()
	server := httptest.NewServer(api)
	t.Cleanup(server.Close)
	c, err := client.New(client.Config{Server: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	f := &followed{t, api, make(chan podUpdate, 100), make(chan error, 1000), map[string]string{}}
	feed := client.Feed[*kubernetes.Pod]{
		Client: c, Path: "/api/v1/pods",
		OnUpdate: func(u podUpdate) { f.updates <- u },
		OnError:  func(err error) { f.trouble <- err },
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { feed.Run(ctx); close(done) }()
	t.Cleanup(func() { cancel(); <-done })
	return f
}

func podPath(name string) string { return "/api/v1/namespaces/default/pods/" + name }

func (f *followed) put(name, v string) {
	f.api.Put(podPath(name), kubernetes.Pod{Labels: map[string]string{"v": v}})
}

// next waits for the next update.
func (f *followed) next() podUpdate {
	f.t.Helper()
	select {
	case u := <-f.updates:
		for _, p := range u.Put {
			f.now[p.Name] = p.Labels["v"]
		}
		for _, k := range u.Gone {
			delete(f.now, k.Name)
		}
		return u
	case <-time.After(timeout):
		f.t.Fatal("nothing is told")
		return podUpdate{}
	}
}

func (f *followed) want(state string) {
	f.t.Helper()
	for fmt.Sprint(f.now) != state {
		f.next()
	}
}

func (f *followed) wantTrouble(part string) {
	f.t.Helper()
	for {
		select {
		case err := <-f.trouble:
			if part == "" && err == nil || part != "" && err != nil && strings.Contains(err.Error(), part) {
				return
			}
		case <-time.After(timeout):
			f.t.Fatalf("no trouble with %q", part)
		}
	}
}

func TestFeedTellsOfAllThenOfChanges(t *testing.T) {
	f := follow(t, fakeapi.New())
	if u := f.next(); len(u.Put)+len(u.Gone) != 0 {
		t.Fatalf("of an empty cluster it tells %v", u)
	}
	f.put("a", "1")
	f.want("map[a:1]")
	f.put("a", "2")
	f.put("b", "1")
	f.want("map[a:2 b:1]")
	f.api.Delete(podPath("a"))
	f.want("map[b:1]")
}

func TestFeedReadsPages(t *testing.T) {
	api := fakeapi.New()
	for i := range 1203 {
		api.Put(podPath(fmt.Sprint("p", i)), kubernetes.Pod{})
	}
	f := follow(t, api)
	if u := f.next(); len(u.Put) != 1203 {
		t.Fatalf("the first update has %d pods", len(u.Put))
	}
	asked := slices.DeleteFunc(api.Asked(), func(s string) bool { return strings.Contains(s, "watch=") })
	if len(asked) != 3 {
		t.Errorf("it takes %d requests: %q", len(asked), asked)
	}
}

// If the connection is cut within an event, no event is lost or duplicated.
func TestFeedGoesOnAfterCut(t *testing.T) {
	f := follow(t, fakeapi.New())
	f.next() // the list; later updates come from the watch
	f.put("a", "1")
	f.want("map[a:1]")
	f.api.Asked()
	f.api.Refuse(http.StatusServiceUnavailable)
	f.api.Cut()
	f.wantTrouble("unexpected EOF")
	f.wantTrouble("503")
	f.put("b", "1")
	f.api.Delete(podPath("a"))
	if len(f.updates) != 0 {
		t.Fatalf("while the server is away it tells %v", <-f.updates)
	}
	f.api.Refuse(0)
	f.wantTrouble("")
	if u := f.next(); len(u.Put) != 1 || u.Put[0].Name != "b" {
		t.Errorf("it goes on with %v", u)
	}
	f.want("map[b:1]")
	for _, r := range f.api.Asked() {
		if !strings.Contains(r, "watch=1") {
			t.Errorf("it lists anew: %s", r)
		}
	}
}

// After 410 Gone only the differences are reported.
func TestFeedListsAnewWhenHistoryIsGone(t *testing.T) {
	f := follow(t, fakeapi.New())
	f.next()
	for _, name := range []string{"a", "b", "c"} {
		f.put(name, "1")
	}
	f.want("map[a:1 b:1 c:1]")
	f.api.Refuse(http.StatusServiceUnavailable)
	f.api.Cut()
	f.wantTrouble("503")
	f.put("b", "2")
	f.api.Delete(podPath("c"))
	f.api.Forget()
	f.api.Refuse(0)
	if u := f.next(); len(u.Put) != 1 || u.Put[0].Labels["v"] != "2" || len(u.Gone) != 1 || u.Gone[0].Name != "c" {
		t.Errorf("it tells %v", u)
	}
	f.put("d", "1")
	f.want("map[a:1 b:2 d:1]")
}

// Bookmarks advance the version, so that the version of a quiet feed does not expire.
func TestFeedUsesBookmarks(t *testing.T) {
	f := follow(t, fakeapi.New())
	f.next()
	f.api.Put("/api/v1/namespaces/default/secrets/s", struct{}{})
	f.put("a", "1")
	f.want("map[a:1]")
	f.api.Put("/api/v1/namespaces/default/secrets/s", struct{}{}) // the watch sees only a bookmark
	f.api.Asked()
	f.api.Cut()
	f.wantTrouble("EOF")
	f.put("b", "1")
	f.want("map[a:1 b:1]")
	for _, r := range f.api.Asked() {
		if strings.Contains(r, "limit=") {
			t.Errorf("it lists anew: %s", r)
		}
	}
}

// A server that is not an API server causes repeated errors, with growing pauses.
func TestFeedBacksOff(t *testing.T) {
	var asked atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked.Add(1)
		fmt.Fprint(w, `{"items":[null]}`)
	}))
	defer server.Close()
	c, err := client.New(client.Config{Server: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
	defer cancel()
	var last error
	feed := client.Feed[*kubernetes.Pod]{
		Client: c, Path: "/api/v1/pods",
		OnUpdate: func(podUpdate) { t.Error("it tells something") },
		OnError:  func(err error) { last = err },
	}
	feed.Run(ctx)
	if n := asked.Load(); n < 2 || n > 6 {
		t.Errorf("it asks %d times in 1.5 s", n)
	}
	if last == nil || !strings.Contains(last.Error(), "null") {
		t.Errorf("the trouble is %v", last)
	}
}
