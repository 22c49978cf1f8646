package plugin

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

// fakeSwarm is a fakeDriver of a swarm's networks.
type fakeSwarm struct{ *fakeDriver }

func (f fakeSwarm) AllocateNetwork(ctx context.Context, n Network) (map[string]string, error) {
	return map[string]string{"segment": "7"}, f.hear(ctx, "allocate %s %v %v", n.ID, n.Subnets, n.Options)
}

func (f fakeSwarm) FreeNetwork(ctx context.Context, id string) error {
	return f.hear(ctx, "free %s", id)
}

// A managed plugin answers without a daemon, delays requests for one that is starting, and forwards them.
func TestRelay(t *testing.T) {
	dir := t.TempDir()
	front, back := filepath.Join(dir, "front.sock"), filepath.Join(dir, "back.sock")
	l, err := net.Listen("unix", front)
	if err != nil {
		t.Fatal(err)
	}
	var starting atomic.Bool
	changed := make(chan struct{}, 1)
	relay := Relay{Daemon: back, Starting: starting.Load, Changed: func() { changed <- struct{}{} }, Log: slog.New(slog.DiscardHandler)}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 2)
	go func() { ended <- relay.Run(ctx, l) }()
	d := dockerd{t, http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", front)
	}}}}
	want := func(method, body, reply string) {
		t.Helper()
		if _, got := d.ask(method, body); !strings.Contains(got, reply) {
			t.Errorf("%s: %s, want %s", method, got, reply)
		}
	}
	want("Plugin.Activate", ``, `{"Implements":["NetworkDriver"]}`)
	want("NetworkDriver.GetCapabilities", ``, `"Scope":"global"`)
	want("NetworkDriver.DiscoverNew", `{}`, `{}`)
	<-changed
	want("NetworkDriver.CreateEndpoint", `{}`, "weave does not run on this host")
	want("NetworkDriver.Leave", `{}`, `{}`)

	starting.Store(true)
	answer := make(chan string, 1)
	go func() {
		_, got := d.ask("NetworkDriver.AllocateNetwork", `{"NetworkID":"n","Options":{"a":"b"},"IPv4Data":[{"AddressSpace":"GlobalDefault","Pool":"10.0.1.0/24","Gateway":"10.0.1.1/24"}]}`)
		answer <- got
	}()
	f := fakeSwarm{&fakeDriver{}}
	daemon, err := Listen(back)
	if err != nil {
		t.Fatal(err)
	}
	go func() { ended <- New(f, slog.New(slog.DiscardHandler)).Run(ctx, daemon) }()
	var reply struct{ Options map[string]string }
	if got := <-answer; json.Unmarshal([]byte(got), &reply) != nil || reply.Options["segment"] != "7" {
		t.Errorf("the daemon answers %s", got)
	}
	want("NetworkDriver.FreeNetwork", `{"NetworkID":"n"}`, `{}`)
	want("NetworkDriver.AllocateNetwork", `{"IPv4Data":[{"Pool":"x"}]}`, "invalid subnet")
	if got := strings.Join(f.heard, "; "); got != "allocate n [10.0.1.0/24] map[a:b]; free n" {
		t.Errorf("the driver heard %s", got)
	}
	cancel()
	for range 2 {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	if _, err := os.Stat(front); err == nil {
		t.Error("the socket outlived the plugin")
	}
}

// A plugin that cannot work still answers, and says why.
func TestRelayWithoutHost(t *testing.T) {
	relay := Relay{Fault: errors.New("it does not see the host"), Log: slog.New(slog.DiscardHandler)}
	for method, reply := range map[string]string{
		"Plugin.Activate":               "Implements",
		"NetworkDriver.AllocateNetwork": `{"Options":{"kept":"1"}}`,
		"NetworkDriver.CreateEndpoint":  "it does not see the host",
	} {
		w := httptest.NewRecorder()
		relay.routes().ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/"+method, strings.NewReader(`{"Options":{"kept":"1"}}`)))
		if !strings.Contains(w.Body.String(), reply) {
			t.Errorf("%s: %s", method, w.Body)
		}
	}
}
