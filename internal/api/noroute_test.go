package api

import (
	"errors"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
)

// A client explains why the daemon lacks a route, and passes on a handler's own 404.
func TestMissingRoutes(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /invite", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /proxyaddrs", func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no Docker", http.StatusNotFound) })
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: mux}
	go func() { _ = server.Serve(l) }()
	defer server.Close()

	c, ctx := NewClient(socket), t.Context()
	errOf := func(_ any, err error) error { return err }
	_, _, noNames := c.HostNameServer(ctx)
	for _, test := range []struct {
		err     error
		want    string
		noRoute bool
	}{
		{errOf(c.Expel(ctx, "host3")), "older than this program", true},
		{c.CancelInvitations(ctx), "older than this program", true}, // the path is served, the method is not
		{c.Prime(ctx), "--ipalloc-range", true},
		{noNames, "--no-dns", true},
		{errOf(c.Ping(ctx, "")), "an argument is empty", true},
		{errOf(c.ProxyAddresses(ctx)), "no Docker", false},
	} {
		if e, ok := errors.AsType[*StatusError](test.err); !ok || e.NoRoute != test.noRoute || !strings.Contains(e.Text, test.want) {
			t.Errorf("got %#v, want %q with NoRoute %v", test.err, test.want, test.noRoute)
		}
	}
}
