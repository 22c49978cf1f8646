package plugin

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// A stand-in lets dockerd release resources, refuses all other requests, and yields the socket to a driver.
func TestStandIn(t *testing.T) {
	path := filepath.Join(t.TempDir(), "weavemesh.sock")
	l, err := Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- StandIn(t.Context(), slog.New(slog.DiscardHandler), l) }()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}}}
	for call, refused := range map[string]bool{
		"NetworkDriver.Leave": false, "NetworkDriver.DeleteEndpoint": false, "NetworkDriver.DeleteNetwork": false, "IpamDriver.ReleasePool": false,
		"NetworkDriver.CreateEndpoint": true, "NetworkDriver.CreateNetwork": true, "IpamDriver.RequestPool": true, "IpamDriver.RequestAddress": true,
	} {
		reply, err := client.Post("http://plugin/"+call, "application/json", strings.NewReader(`{"Interface":{}}`))
		if err != nil {
			t.Fatal(err)
		}
		var text bytes.Buffer
		_, _ = text.ReadFrom(reply.Body)
		_ = reply.Body.Close()
		if got := strings.Contains(text.String(), ErrAbsent.Error()); got != refused {
			t.Errorf("%s: %s", call, &text)
		}
	}
	next, err := Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	defer next.Close()
	go func() { _ = New(absent{}, slog.New(slog.DiscardHandler)).Run(t.Context(), next) }() // a driver: it does not yield
	select {
	case err := <-ended:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(Timeout):
		t.Error("two answer for one driver")
	}
	if _, err := Listen(path); err == nil || !strings.Contains(err.Error(), "another network driver") {
		t.Errorf("a driver was ousted: %v", err)
	}
}

// A stand-in on a busy host may be slow to answer, or may end before it does.
func TestListenWaitsForStandIn(t *testing.T) {
	for name, holder := range map[string]func(net.Listener){
		"slow": func(l net.Listener) {
			time.AfterFunc(yieldTimeout/3, func() { _ = StandIn(t.Context(), slog.New(slog.DiscardHandler), l) })
		},
		"ending": func(l net.Listener) {
			defer l.Close()
			for {
				conn, err := l.Accept()
				if err != nil {
					return
				}
				n, _ := conn.Read(make([]byte, 1))
				_ = conn.Close()
				if n > 0 {
					return
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "weave.sock")
			l, err := Listen(path)
			if err != nil {
				t.Fatal(err)
			}
			go holder(l)
			next, err := Listen(path)
			if err != nil {
				t.Fatal(err)
			}
			_ = next.Close()
		})
	}
}
