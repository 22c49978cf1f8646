package plugin

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// A Front answers for a driver that is missing or stalled, and lets drivers come and go.
func TestFront(t *testing.T) {
	path, log := filepath.Join(t.TempDir(), "w.sock"), slog.New(slog.DiscardHandler)
	docker := dockerd{t, http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}}}}
	join := func() string {
		_, reply := docker.ask("NetworkDriver.Join", `{"NetworkID":"n","EndpointID":"e"}`)
		return reply
	}
	start := func(run func(context.Context) error) (stop func()) {
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- run(ctx) }()
		stop = sync.OnceFunc(func() {
			if cancel(); <-ended != nil {
				t.Error("a server has failed")
			}
		})
		t.Cleanup(stop)
		return stop
	}
	listenAsDriver := func() net.Listener {
		l, err := Listen(path)
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	claimed := make(chan struct{}, 8)
	f := NewFront(path, log)
	first, l := new(fakeDriver), listenAsDriver()
	stopFirst := start(func(ctx context.Context) error { return New(first, log).Run(ctx, l) })
	stopFront := start(func(ctx context.Context) error { return f.Run(ctx, func() { claimed <- struct{}{} }) })
	if <-claimed; !f.HasDriver() || !strings.Contains(join(), "veth1") {
		t.Fatalf("the driver that was there first is not behind the front: %s", join())
	}
	if _, err := Listen(path); err == nil || !strings.Contains(err.Error(), "another network driver") {
		t.Errorf("a driver was ousted: %v", err)
	}
	if stopFirst(); !strings.Contains(join(), "--resume") {
		t.Errorf("without a driver: %s", join())
	}

	// The next driver listens, but does not serve yet.
	second, l := new(fakeDriver), listenAsDriver()
	if <-claimed; !strings.Contains(join(), TextAbsent+": its daemon does not answer") {
		t.Errorf("with a stalled driver: %s", join())
	}
	began := time.Now()
	for _, id := range []string{"a", "b", "c", "d", "e"} {
		if _, reply := docker.ask("NetworkDriver.Leave", `{"NetworkID":"n","EndpointID":"`+id+`"}`); reply != "{}" {
			t.Errorf("leave: %s", reply)
		}
	}
	if took := time.Since(began); took >= 5*StallTimeout {
		t.Errorf("each request waits for the stalled driver: %v", took)
	}
	start(func(ctx context.Context) error { return New(second, log).Run(ctx, l) })
	for !strings.Contains(join(), "veth1") {
		if time.Since(began) > time.Minute {
			t.Fatal("the driver stays stalled")
		}
	}
	second.mu.Lock()
	heard := slices.Clone(second.heard)
	second.mu.Unlock()
	if want := []string{"leave n a", "leave n b", "leave n c", "leave n d", "leave n e", "join n e "}; !slices.Equal(heard, want) {
		t.Errorf("the driver heard %q, want %q", heard, want)
	}
	if stopFront(); !strings.Contains(join(), "veth1") {
		t.Errorf("the driver has not got its socket back: %s", join())
	}
}
