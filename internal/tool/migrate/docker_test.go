package migrate

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/runtime/docker"
)

// fakeInstallation returns a router with the given status. update answers the requests that update its container.
func fakeInstallation(t *testing.T, status string, update http.HandlerFunc) *installation {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.44")
		if strings.HasSuffix(r.URL.Path, "/update") {
			update(w, r)
			return
		}
		fmt.Fprintf(w, `{"Id": "router", "Path": %q, "State": {"Status": %q, "Running": %t, "Pid": 2}, "Config": {}, "HostConfig": {}}`,
			routerProgram, status, status == "running")
	}))
	t.Cleanup(server.Close)
	engine, err := docker.Open(config.EngineDocker, "tcp://"+server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { engine.Close() })
	in, err := findInstallation(t.Context(), engine)
	if err != nil {
		t.Fatal(err)
	}
	return in
}

func TestOnlyStoppedRouterLosesTunnel(t *testing.T) {
	for status, kept := range map[string]string{"running": " -i", "exited": " -"} {
		t.Run(status, func(t *testing.T) {
			in := fakeInstallation(t, status, http.NotFound)
			k := newKernelTest(t)
			want := k.restore("nft", rulesOfIPsec, kept)
			k.restore("nft", rulesOfIPsec, " -i")
			k.must(in.fitBridge(t.Context()))
			k.same(want, k.save("nft"))
		})
	}
}

// Docker cannot update a container between the end of its process and the news of that.
func TestSetRestartWhileRouterEnds(t *testing.T) {
	for name, answers := range map[string][]int{
		"it is ending": {http.StatusInternalServerError, http.StatusInternalServerError, http.StatusOK},
		"it is gone":   {http.StatusNotFound},
	} {
		t.Run(name, func(t *testing.T) {
			var requests atomic.Int32
			in := fakeInstallation(t, "running", func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(answers[min(int(requests.Add(1)), len(answers))-1])
				fmt.Fprint(w, "{}")
			})
			err := in.setRestart(t.Context(), "no")
			succeeds := answers[len(answers)-1] == http.StatusOK
			if n := int(requests.Load()); n != len(answers) || (err == nil) != succeeds {
				t.Errorf("setRestart = %v after %d requests, want the result of the last of %v", err, n, answers)
			}
		})
	}
}
