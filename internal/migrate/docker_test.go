package migrate

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/runtime/docker"
)

func TestOnlyStoppedRouterLosesTunnel(t *testing.T) {
	for status, kept := range map[string]string{"running": " -i", "exited": " -"} {
		t.Run(status, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Api-Version", "1.44")
				fmt.Fprintf(w, `{"Id": "router", "Path": %q, "State": {"Status": %q, "Running": %t, "Pid": 2}, "Config": {}, "HostConfig": {}}`,
					routerProgram, status, status == "running")
			}))
			defer server.Close()
			k := newKernelTest(t)
			engine, err := docker.Open(config.EngineDocker, "tcp://"+server.Listener.Addr().String())
			k.must(err)
			defer engine.Close()
			in, err := findInstallation(t.Context(), engine)
			k.must(err)
			want := k.restore("nft", rulesOfIPsec, kept)
			k.restore("nft", rulesOfIPsec, " -i")
			k.must(in.fitBridge(t.Context()))
			k.same(want, k.save("nft"))
		})
	}
}
