package api

import (
	"errors"
	"net"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"
)

// A call waits for a daemon that answers other requests, and gives up on one that answers none.
func TestClientNoticesStall(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c := NewClient(path)
	c.lookAfter, c.silenceLimit = time.Millisecond, 50*time.Millisecond
	if err := c.Prime(t.Context()); !errors.Is(err, ErrStalled) {
		t.Errorf("while nothing is answered: %v", err)
	}

	c = NewClient(path)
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
	if err := c.Prime(t.Context()); err != nil {
		t.Errorf("while other requests are answered: %v", err)
	}
}
