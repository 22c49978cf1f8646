package api

import (
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
)

func TestIsOwnName(t *testing.T) {
	names := []string{"0.0.0.0", "node1", "Store.corp.example"}
	for header, own := range map[string]bool{
		"127.0.0.1:6782": true, "[::1]:6782": true, "::1": true, "192.0.2.7": true, "": true,
		"localhost:6782": true, "LOCALHOST": true, "localhost.": true,
		"node1:6782": true, "node1.corp.example:6782": true, "store": true, "store.corp.example.": true,
		"rebound.example:6782": false, "node1x": false, "localhost.rebound.example": false, "0.rebound.example": false, ".": false,
	} {
		if got := isOwnName(header, names...); got != own {
			t.Errorf("Host %q: own is %v", header, got)
		}
	}
}

// A web page cannot read anything through DNS rebinding.
func TestReboundNameReadsNothing(t *testing.T) {
	_, s, _ := serveAll(t)
	hostname, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for _, addr := range s.Addrs()[1:] {
		for host, code := range map[string]int{"rebound.example": 403, addr.String(): 200, hostname: 200} {
			for _, path := range []string{"/status", "/metrics"} {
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
	c, s, _ := serveAll(t)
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
	if _, err := c.Format(t.Context(), "{{.Ready}}"); err != nil {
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
