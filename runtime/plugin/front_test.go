package plugin

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// A Front answers for a driver that is missing or stalled, and lets drivers come and go.
func TestFront(t *testing.T) {
	path, log := filepath.Join(t.TempDir(), "w.sock"), slog.New(slog.DiscardHandler)
	docker := dockerd{t, http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}}}}
	create := func() string {
		_, reply := docker.ask("NetworkDriver.CreateEndpoint", `{"NetworkID":"n","EndpointID":"e","Interface":{}}`)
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
	f.running = func() bool { return false }
	first, l := new(fakeDriver), listenAsDriver()
	stopFirst := start(func(ctx context.Context) error { return New(first, log).Run(ctx, l) })
	stopFront := start(func(ctx context.Context) error { return f.Run(ctx, func() { claimed <- struct{}{} }) })
	if <-claimed; !f.HasDriver() || !strings.Contains(create(), "MacAddress") {
		t.Fatalf("the driver that was there first is not behind the front: %s", create())
	}
	if _, err := Listen(path); err == nil || !strings.Contains(err.Error(), "another network driver") {
		t.Errorf("a driver was ousted: %v", err)
	}
	if stopFirst(); !strings.Contains(create(), "--resume") {
		t.Errorf("without a driver: %s", create())
	}

	// The next driver listens, but does not serve yet.
	second, l := new(fakeDriver), listenAsDriver()
	if <-claimed; !strings.Contains(create(), TextAbsent+": its daemon does not answer") {
		t.Errorf("with a stalled driver: %s", create())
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
	for !strings.Contains(create(), "MacAddress") {
		if time.Since(began) > time.Minute {
			t.Fatal("the driver stays stalled")
		}
	}
	second.mu.Lock()
	heard := slices.Clone(second.heard)
	second.mu.Unlock()
	if want := []string{"leave n a", "leave n b", "leave n c", "leave n d", "leave n e", "endpoint n e [] 00:00:00:00:00:00"}; !slices.Equal(heard, want) {
		t.Errorf("the driver heard %q, want %q", heard, want)
	}
	if stopFront(); !strings.Contains(create(), "MacAddress") {
		t.Errorf("the driver has not got its socket back: %s", create())
	}
}

// slowTransport passes requests to a handler that begins to work at a certain time.
type slowTransport struct {
	http.Handler
	from time.Time
}

func (s slowTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	<-time.After(time.Until(s.from))
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	return w.Result(), nil
}

// A Front waits longer for a driver that runs than for a suspended one, but not forever.
func TestFrontWaitsForBusyDriver(t *testing.T) {
	for _, c := range []struct {
		running      bool
		takes, waits time.Duration
		reply        string
	}{
		{true, 20 * time.Second, 20 * time.Second, "MacAddress"},
		{true, time.Minute, Timeout, TextAbsent},
		{false, 20 * time.Second, StallTimeout, TextAbsent},
	} {
		synctest.Test(t, func(t *testing.T) {
			log, w, began := slog.New(slog.DiscardHandler), httptest.NewRecorder(), time.Now()
			f := NewFront("unused.sock", log)
			f.running = func() bool { return c.running }
			f.client.Transport = slowTransport{New(new(fakeDriver), log).routes(), began.Add(c.takes)}
			f.serve(w, httptest.NewRequest("POST", "/NetworkDriver.CreateEndpoint", strings.NewReader(`{"Interface":{}}`)))
			if took := time.Since(began); took != c.waits || !strings.Contains(w.Body.String(), c.reply) {
				t.Errorf("%+v: after %v %s", c, took, w.Body)
			}
			<-time.After(c.takes) // the probe ends
		})
	}
}

// The process at a socket runs until it is suspended.
func TestRuns(t *testing.T) {
	const variable = "WEAVE_TEST_LISTEN"
	if path := os.Getenv(variable); path != "" { // in the child
		l, err := Listen(path)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		fmt.Println()
		_, _ = io.ReadAll(os.Stdin)
		return
	}
	path := filepath.Join(t.TempDir(), "w.sock")
	if runs(path) {
		t.Error("a missing process runs")
	}
	child := exec.Command(os.Args[0], "-test.run=^TestRuns$")
	child.Env = append(os.Environ(), variable+"="+path)
	_, _ = child.StdinPipe()
	out, _ := child.StdoutPipe()
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = child.Process.Kill(), child.Wait() }()
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil || !runs(path) {
		t.Fatalf("the process does not run: %v", err)
	}
	_ = child.Process.Signal(syscall.SIGSTOP)
	if _, err := syscall.Wait4(child.Process.Pid, nil, syscall.WUNTRACED, nil); err != nil || runs(path) {
		t.Errorf("the suspended process runs: %v", err)
	}
}
