package kubernetes

import (
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/internal/api"
	apiclient "weave.example/weave/internal/api/client"
	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/kubernetes/client"
	"weave.example/weave/runtime/kubernetes/fakeapi"
)

const patience = 30 * time.Second

// daemon is a fake daemon that records its requests.
type daemon struct {
	mu     sync.Mutex
	sent   []string
	report api.Report
}

func (d *daemon) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	d.mu.Lock()
	defer d.mu.Unlock()
	_ = r.ParseForm()
	w.Header().Set("Content-Type", "application/json")
	switch {
	case r.Method == http.MethodGet && r.URL.Path == "/report":
		_ = json.NewEncoder(w).Encode(d.report)
		return
	case r.Method == http.MethodDelete: // a peer is gone for good
		d.report.IPAM.Entries = slices.DeleteFunc(d.report.IPAM.Entries, func(e api.IPAMEntry) bool { return strings.HasSuffix(r.URL.Path, e.Peer) })
	}
	d.sent = append(d.sent, r.Method+" "+r.URL.Path+" "+strings.Join(slices.Concat(r.Form["peer"], r.Form["password"], r.Form["only"]), " "))
	_ = json.NewEncoder(w).Encode(nil)
}

// heard waits until the daemon has received a request.
func (d *daemon) heard(t *testing.T, what string) {
	t.Helper()
	deadline := time.Now().Add(patience)
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for ; ; <-tick.C {
		d.mu.Lock()
		sent := slices.Clone(d.sent)
		d.mu.Unlock()
		if slices.Contains(sent, what) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("the daemon was never told %q, but %q", what, sent)
		}
	}
}

// cluster returns an API server with the nodes of a recorded cluster, and a daemon on one of them.
func cluster(t *testing.T) (*fakeapi.Server, *Cluster, *daemon, *apiclient.Client) {
	t.Helper()
	fake := fakeapi.New()
	text, err := os.ReadFile("testdata/nodes.json")
	if err != nil {
		t.Fatal(err)
	}
	var nodes list[map[string]any]
	if err := json.Unmarshal(text, &nodes); err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes.Items {
		fake.Put("/api/v1/nodes/"+n["metadata"].(map[string]any)["name"].(string), n)
	}
	server := httptest.NewServer(fake)
	t.Cleanup(server.Close)
	c, err := client.New(client.Config{Server: server.URL, Namespace: "kube-system"})
	if err != nil {
		t.Fatal(err)
	}
	socket := filepath.Join(t.TempDir(), "api")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	d := &daemon{}
	at := &httptest.Server{Listener: l, Config: &http.Server{Handler: d}}
	at.Start()
	t.Cleanup(at.Close)
	return fake, &Cluster{Client: c, Node: "node1"}, d, apiclient.New(socket)
}

// The daemon learns of added and deleted nodes, and takes over the addresses of deleted ones.
func TestWatch(t *testing.T) {
	fake, c, d, daemon := cluster(t)
	d.report.Router.Name = "01"
	d.report.IPAM = &api.IPAM{Entries: []api.IPAMEntry{{Peer: "01", Nickname: "node1"}, {Peer: "02", Nickname: "node2"}, {Peer: "99", Nickname: "a laptop"}}}
	secret := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(secret, []byte("old\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	w := Watch{Cluster: c, Daemon: daemon, Secrets: &Secrets{File: secret}, Cache: Cache{t.TempDir()}, Log: slog.New(slog.DiscardHandler), Every: 50 * time.Millisecond}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { w.Run(ctx); close(ended) }()
	defer func() { cancel(); <-ended }()
	d.heard(t, "POST /connect 10.99.0.2")
	fake.Put("/api/v1/nodes/node3", kubernetes.Node{Status: kubernetes.NodeStatus{Addresses: []kubernetes.NodeAddress{{Type: "InternalIP", Address: "10.99.0.3"}}}})
	d.heard(t, "POST /connect 10.99.0.2 10.99.0.3")
	fake.Put("/api/v1/nodes/node3", kubernetes.Node{Status: kubernetes.NodeStatus{Addresses: []kubernetes.NodeAddress{{Type: "InternalIP", Address: "10.99.0.33"}}}})
	d.heard(t, "POST /connect 10.99.0.2 10.99.0.33") // it has returned with another address
	d.heard(t, "POST /password/follow old")
	if err := os.WriteFile(secret, []byte("new\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	d.heard(t, "POST /password/follow new")
	d.heard(t, "POST /password/follow new true") // after the others have had time to accept it
	fake.Delete("/api/v1/nodes/node2")
	d.heard(t, "DELETE /peer/02 ")
	d.mu.Lock()
	defer d.mu.Unlock()
	if slices.Contains(d.sent, "DELETE /peer/99 ") {
		t.Error("a host that never was a node lost its addresses")
	}
}

// All nodes use the range that the first node or the user has chosen.
func TestPlan(t *testing.T) {
	t.Setenv("KUBERNETES_SERVICE_HOST", "10.96.0.1")
	fake, c, _, _ := cluster(t)
	const path = "/api/v1/namespaces/kube-system/configmaps/weave"
	if _, err := c.Plan(t.Context(), netip.Prefix{}); !client.Is(err, http.StatusNotFound) || unavailable(err) {
		t.Errorf("without the ConfigMap: %v", err)
	}
	fake.Put(path, map[string]any{})
	for range 2 {
		p, err := c.Plan(t.Context(), netip.Prefix{})
		if err != nil || p.Range.String() != "10.32.0.0/12" || !slices.Equal(p.Peers, []string{"10.99.0.2"}) {
			t.Errorf("%+v, %v", p, err)
		}
	}
	fake.Put(path, map[string]any{"data": map[string]string{"range": "10.96.0.0/16"}})
	if _, err := c.Plan(t.Context(), netip.Prefix{}); err == nil || !strings.Contains(err.Error(), "overlaps that of services, 10.96.0.1/32") {
		t.Errorf("a range with services in it: %v", err)
	}
	if _, err := c.Plan(t.Context(), netip.MustParsePrefix("10.99.0.0/16")); err == nil || !strings.Contains(err.Error(), "address of a node") {
		t.Errorf("a range with nodes in it: %v", err)
	}
	fake.Refuse(http.StatusServiceUnavailable)
	if _, err := c.Plan(t.Context(), netip.Prefix{}); !unavailable(err) {
		t.Errorf("a server that is away: %v", err)
	}
	cut := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "100")
		_, _ = w.Write([]byte(`{"items":[`))
	}))
	defer cut.Close()
	var err error
	if c.Client, err = client.New(client.Config{Server: cut.URL}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Plan(t.Context(), netip.Prefix{}); !unavailable(err) {
		t.Errorf("a server that goes away in the middle of an answer: %v", err)
	}
}

// A pod detects that its DaemonSet is deleted, and that a new one has replaced it.
func TestRemoval(t *testing.T) {
	fake, c, _, _ := cluster(t)
	set := func(uid string) map[string]any { return map[string]any{"metadata": map[string]any{"uid": uid}} }
	const path = "/apis/apps/v1/namespaces/kube-system/daemonsets/weave"
	fake.Put(path, set("1"))
	fake.Put("/api/v1/namespaces/kube-system/pods/weave-x", map[string]any{"metadata": map[string]any{
		"ownerReferences": []map[string]any{{"kind": "DaemonSet", "name": "weave", "uid": "1"}},
	}})
	r := Removal{Cluster: c, Pod: "weave-x"}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- r.Run(ctx) }()
	await := func(want bool) {
		t.Helper()
		deadline := time.Now().Add(patience)
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()
		for r.Deleted() != want {
			if time.Now().After(deadline) {
				t.Fatalf("it is not %v that the DaemonSet is deleted", want)
			}
			<-tick.C
		}
	}
	await(false)
	fake.Delete(path)
	await(true)
	fake.Put(path, set("1"))
	await(false)
	fake.Delete(path)
	await(true)
	fake.Put(path, set("2"))
	await(false)
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if err := (&Removal{Cluster: c, Pod: "another"}).Run(t.Context()); !client.Is(err, http.StatusNotFound) {
		t.Error(err)
	}
}

func TestProbe(t *testing.T) {
	p, path := &Probe{}, filepath.Join(t.TempDir(), "socket")
	if err := QueryProbe(path, "ready"); err == nil || !strings.Contains(err.Error(), "does not run") {
		t.Error(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- p.Serve(ctx, path) }()
	for deadline := time.Now().Add(patience); QueryProbe(path, "ready") != nil; {
		if time.Now().After(deadline) {
			t.Fatal("it does not answer")
		}
	}
	if !p.Set("cni", "there is another") || p.Set("cni", "there is another") {
		t.Error("it does not know what is new")
	}
	if err := QueryProbe(path, "ready"); err == nil || err.Error() != "there is another" {
		t.Error(err)
	}
	if err := QueryProbe(path, "alive"); err != nil {
		t.Error(err)
	}
	p.Watch(func(context.Context) error { return context.DeadlineExceeded })
	if err := QueryProbe(path, "alive"); err == nil || !strings.Contains(err.Error(), "the daemon does not answer") {
		t.Error(err)
	}
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
