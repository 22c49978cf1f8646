package server

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
)

// The caller's credentials are checked in addition to the socket's mode.
func TestOnlyOwner(t *testing.T) {
	if !allowed(1000, 1000) || !allowed(0, 1000) || !allowed(0, 0) {
		t.Error("our own user or root is refused")
	}
	if allowed(1001, 1000) || allowed(1000, 0) || allowed(65534, 1000) {
		t.Error("a stranger is served")
	}
	h := onlyOwner(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("served without credentials") }))
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/status", nil))
	if w.Code != http.StatusForbidden {
		t.Errorf("no credentials: %d", w.Code)
	}
}

func TestOwnNames(t *testing.T) {
	const hosts = `127.0.0.1 localhost
127.0.1.1	Store.corp.example node1 node1.lan ads.example # node1.old.example
192.0.2.9 node1.other.example
# 192.0.2.8 gone.example node1
`

	names := append(formsOf("node1", hosts), "localhost", "node1", "0.0.0.0", "")

	for header, own := range map[string]bool{
		"127.0.0.1:6782": true, "[::1]:6782": true, "::1": true, "192.0.2.7": true, "": true,
		"localhost:6782": true, "LOCALHOST": true, "localhost.": true,
		"node1:6782": true, "node1.lan:6782": true, "store.corp.example.": true,
		"node1.example.org": false, "node1.other.example": false, "node1.old.example": false, "gone.example": false, "ads.example": false,
		"rebound.example:6782": false, "node1x": false, "localhost.rebound.example": false, "0.rebound.example": false, ".": false,
	} {
		if got := names.match(header); got != own {
			t.Errorf("Host %q: own is %v", header, got)
		}
	}
}

// On a public address, monitoring systems get the metrics under any name, but browsers do not.
func TestMetricsUnderOtherNames(t *testing.T) {
	h := onlyOwnNames(":6782", http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)})
	for agent, code := range map[string]int{"Prometheus/3.0": 200, "Mozilla/5.0": 403} {
		w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, "http://other.example/metrics", nil)
		r.Header.Set("User-Agent", agent)
		if h.ServeHTTP(w, r); w.Code != code {
			t.Errorf("%s: %d, want %d", agent, w.Code, code)
		}
	}
}

// A web page cannot read anything through DNS rebinding.
func TestReboundNameReadsNothing(t *testing.T) {
	_, s := serve(t, reporting)
	hostname, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for _, addr := range s.Addrs()[1:] {
		for host, code := range map[string]int{"rebound.example": 403, hostname + ".example.org": 403, addr.String(): 200, hostname: 200} {
			for _, path := range []string{"/status", "/report?format=x", "/metrics"} {
				req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+addr.String()+path, nil)
				if err != nil {
					t.Fatal(err)
				}
				req.Host, req.Close = host, true
				resp, err := http.DefaultClient.Do(req)
				if err != nil {
					t.Fatal(err)
				}
				text, _ := io.ReadAll(resp.Body)
				resp.Body.Close()
				if resp.StatusCode != code || code == 403 && !strings.Contains(string(text), foreignHostText) {
					t.Errorf("%s%s as %s: %d %q, want %d", addr, path, host, resp.StatusCode, text, code)
				}
			}
		}
	}
}

// Reports over TCP are serialized, and the control socket does not wait for them.
func TestOneReportAtATime(t *testing.T) {
	c, s := serve(t, reporting)
	s.turn <- struct{}{} // simulate a slow reader
	answered := make(chan error, 1)
	go func() {
		resp, err := http.Get("http://" + s.Addrs()[1].String() + "/report?format={{.Ready}}")
		if err == nil {
			_, err = io.Copy(io.Discard, resp.Body)
			resp.Body.Close()
		}
		answered <- err
	}()
	if _, err := c.FormatReport(t.Context(), "{{.Ready}}"); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-answered:
		t.Fatalf("answered out of turn, %v", err)
	default:
	}
	<-s.turn
	if err := <-answered; err != nil {
		t.Error(err)
	}
	http.DefaultClient.CloseIdleConnections()
}

// The token depends on the key and on the page's address, and on nothing that a restart changes.
func TestToken(t *testing.T) {
	token := func(key byte, addr, instance string) string {
		return (&Server{cfg: Config{Key: [32]byte{key}, HTTPAddr: addr, Instance: instance}}).token()
	}
	first := token(1, ":1", "a")
	if first != token(1, ":1", "b") {
		t.Error("a restart changes the token")
	}
	if first == token(2, ":1", "a") || first == token(1, ":2", "a") {
		t.Error("another key or address keeps the token")
	}
}
