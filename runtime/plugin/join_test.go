package plugin

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/netns-tests/lab"
)

// Neither Join nor a call after it fails, whatever has become of the driver. The endpoint has no interface here, so it gets no way out.
func TestJoinNeverFails(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	missing := filepath.Join(t.TempDir(), "missing.sock")
	const late = time.Hour
	for name, open := range map[string]func() http.Handler{
		"late driver": func() http.Handler {
			f := &fakeDriver{hang: make(chan struct{})}
			time.AfterFunc(late, func() { close(f.hang) })
			return New(f, log).routes()
		},
		"stopping driver":        New(&fakeDriver{err: context.Canceled}, log).routes,
		"stand-in":               New(absent{ErrAbsent}, log).routes,
		"front without a driver": func() http.Handler { return http.HandlerFunc(NewFront(missing, log).serve) },
		"front of a stalled driver": func() http.Handler {
			f := NewFront(missing, log)
			f.client.Transport = slowTransport{New(new(fakeDriver), log).routes(), time.Now().Add(late)}
			return http.HandlerFunc(f.serve)
		},
		"relay without a daemon": (&Relay{Daemon: missing, Starting: func() bool { return false }, Log: log}).routes,
		"relay with a fault":     (&Relay{Fault: errors.New("it does not see the host"), Log: log}).routes,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := open()
				ask := func(method, body, want string) {
					w := httptest.NewRecorder()
					h.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/NetworkDriver."+method, strings.NewReader(body)))
					if got := strings.TrimSpace(w.Body.String()); w.Code != http.StatusOK || got != want {
						t.Errorf("%s %q: got %d %s, want %s", method, body, w.Code, got, want)
					}
				}
				for _, body := range []string{`{"NetworkID":"n","EndpointID":"e"}`, ``, `{`} {
					ask("Join", body, `{"DisableGatewayService":true}`)
					ask("EndpointOperInfo", body, `{}`)
					ask("ProgramExternalConnectivity", body, `{}`)
				}
				<-time.After(late) // the driver's calls end
			})
		})
	}
}

// The harness finds a driver's refusal of Join in its log, and accepts that of an earlier call.
func TestHarnessFindsRefusedJoin(t *testing.T) {
	for method, want := range map[string]int{"CreateEndpoint": 0, "Join": 1} {
		var log strings.Builder
		s := New(&fakeDriver{err: errors.New("no")}, slog.New(slog.NewTextHandler(&log, nil)))
		s.routes().ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/NetworkDriver."+method, strings.NewReader(`{"Interface":{}}`)))
		if got := lab.Crashes(log.String()); len(got) != want {
			t.Errorf("%s: the harness finds %q in %q, want %d reports", method, got, &log, want)
		}
	}
}
