package plugin

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"weave.example/weave/runtime"
)

// A slowFinisher finishes when somebody receives the endpoint.
type slowFinisher struct {
	fakeDriver
	ports    []runtime.PublishedPort
	finished chan string
}

func (f *slowFinisher) ExpectPorts(_ string, ports []runtime.PublishedPort) { f.ports = ports }
func (f *slowFinisher) Finish(_ context.Context, endpoint string)           { f.finished <- endpoint }

// A Finisher learns the ports, and cannot fail a start by being late.
func TestFinisher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &slowFinisher{finished: make(chan string)}
		h := New(f, slog.New(slog.DiscardHandler)).routes()
		ask := func(method, body string) string {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/NetworkDriver."+method, strings.NewReader(body)))
			return strings.TrimSpace(w.Body.String())
		}
		ask("Join", `{"EndpointID":"e","Options":{"com.docker.network.portmap":[
			{"Proto":6,"IP":"","Port":80,"HostIP":"","HostPort":8080,"HostPortEnd":8080},
			{"Proto":17,"IP":"","Port":53,"HostIP":"::1","HostPort":5300,"HostPortEnd":5310}]}}`)
		want := []runtime.PublishedPort{{Proto: "tcp", Port: 80, HostPort: 8080}, {Proto: "udp", Port: 53, Host: netip.IPv6Loopback()}}
		if !slices.Equal(f.ports, want) {
			t.Errorf("got %v, want %v", f.ports, want)
		}
		reply := ask(finishMethod, `{"EndpointID":"e"}`)
		if endpoint := <-f.finished; reply != "{}" || endpoint != "e" {
			t.Errorf("replied %s, and finished %q", reply, endpoint)
		}
	})
}
