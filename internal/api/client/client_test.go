package client

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weave.example/weave/internal/api"
)

// A call waits for a daemon that answers other requests, and gives up on one that answers none.
func TestClientNoticesStall(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c := New(path)
	c.lookAfter, c.silenceLimit = time.Millisecond, 50*time.Millisecond
	if err := Do(t.Context(), c, api.Prime, api.None{}); !errors.Is(err, ErrStalled) {
		t.Errorf("while nothing is answered: %v", err)
	}

	c = New(path)
	c.lookAfter = time.Millisecond
	var probes atomic.Int32
	probed := make(chan struct{})
	go http.Serve(l, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/version" {
			<-probed
		} else if probes.Add(1) == 20 {
			close(probed)
		}
	}))
	if err := Do(t.Context(), c, api.Prime, api.None{}); err != nil {
		t.Errorf("while other requests are answered: %v", err)
	}
}

func TestWithoutDaemon(t *testing.T) {
	socket := filepath.Join(t.TempDir(), api.SocketName)
	if _, err := Get(t.Context(), New(socket), api.GetVersion); !errors.Is(err, ErrNotRunning) {
		t.Errorf("no socket: %v", err)
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: socket, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	l.SetUnlinkOnClose(false)
	l.Close()
	if _, err := Get(t.Context(), New(socket), api.GetVersion); !errors.Is(err, ErrNotRunning) {
		t.Errorf("socket of a dead daemon: %v", err)
	}
}

// The client explains why a daemon lacks a route, and passes its other refusals on.
func TestRefusals(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /invite", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /ps", func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "cancelled", http.StatusOK) })
	mux.HandleFunc("GET /proxyaddrs", func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no Docker", http.StatusNotFound) })
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: mux}
	go func() { _ = server.Serve(l) }()
	defer server.Close()
	c, ctx := New(socket), t.Context()

	_, cancelled := Call(ctx, c, api.ListContainers, api.ContainersRequest{})
	for _, test := range []struct {
		err  error
		want string
		kind api.Kind
	}{
		{cancelled, "cancelled", api.KindCancelled},
		{Do(ctx, c, api.Expel, api.PeerRef{Peer: "host3"}), "older than this program", api.KindUnsupported},
		{Do(ctx, c, api.CancelInvitations, api.None{}), "older than this program", api.KindUnsupported}, // the path is served, the method is not
		{Do(ctx, c, api.Prime, api.None{}), "--ipalloc-range", api.KindUnsupported},
		{Do(ctx, c, api.GetDomain, api.None{}), "--no-dns", api.KindUnsupported},
		{Do(ctx, c, api.Ping, api.Destination{}), "an argument is empty", api.KindUnsupported},
		{Do(ctx, c, api.GetProxyAddresses, api.None{}), "no Docker", api.KindNotFound},
	} {
		if api.KindOf(test.err) != test.kind || !strings.Contains(test.err.Error(), test.want) {
			t.Errorf("got %#v, want %q of kind %d", test.err, test.want, test.kind)
		}
	}
}

// What a server says first may arrive with the daemon's response. It must also reach a file, to which io.Copy would splice.
func TestStreamKeepsGreeting(t *testing.T) {
	dir := t.TempDir()
	l, err := net.Listen("unix", filepath.Join(dir, "s"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if c, _, err := http.NewResponseController(w).Hijack(); err == nil {
			fmt.Fprint(c, "HTTP/1.1 101 Switching Protocols\r\n\r\nSSH-2.0")
			c.Close()
		}
	}))
	s, err := New(l.Addr().String()).Dial(t.Context(), api.DialRequest{Host: "web", Port: 22})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	out, err := os.Create(filepath.Join(dir, "out"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	if n, err := io.Copy(out, s); n != int64(len("SSH-2.0")) || err != nil {
		t.Errorf("copied %d bytes: %v", n, err)
	}
}
