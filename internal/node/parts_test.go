package node

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/node/config"
)

// runDaemon runs a user's daemon on the loopback address until the test ends, and returns the path of its socket.
func runDaemon(t *testing.T, change func(*config.Config)) string {
	t.Helper()
	cfg := loopbackConfig(t)
	change(&cfg)
	socket, ended := filepath.Join(cfg.Paths.Run, api.SocketName), make(chan error, 1)
	go func() { ended <- Run(t.Context(), cfg) }()
	for tick := time.Tick(5 * time.Millisecond); client.Do(t.Context(), client.New(socket), api.GetSummary, api.None{}) != nil; {
		select {
		case err := <-ended:
			t.Fatalf("the daemon has ended: %v", err)
		case <-tick:
		}
	}
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Errorf("the daemon ends with %v", err)
		}
	})
	return socket
}

// serves reports whether a daemon has a route. It uses OPTIONS, which performs no operation, except for the parts of the status.
func serves(t *testing.T, socket, route string) bool {
	t.Helper()
	method, path, _ := strings.Cut(regexp.MustCompile(`\{\w+\}`).ReplaceAllString(route, "1"), " ")
	ask := http.MethodOptions
	if strings.HasPrefix(path, "/status/") {
		ask = method
	}
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", socket) }}
	req, _ := http.NewRequestWithContext(t.Context(), ask, "http://weave"+path, nil)
	resp, err := transport.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusOK || slices.Contains(strings.Split(resp.Header.Get("Allow"), ", "), method)
}

// A daemon with all parts has the promised routes and those of the reference. One without addresses and names lacks only theirs.
func TestPromisedRoutes(t *testing.T) {
	whole := runDaemon(t, func(cfg *config.Config) {
		cfg.Addresses, _ = config.ParseAddressFlags(config.AddressFlags{Range: config.DefaultRange})
		cfg.Names.Domain, cfg.Names.Listen = "weave.local", netip.MustParseAddrPort("127.0.0.1:0")
	})
	bare := runDaemon(t, func(*config.Config) {})
	optional := regexp.MustCompile(` /(ip|ring|peer/|status/ipam|name|domain|dns-|status/dns)`) // /lookup also finds NAME@HOST
	for file, pattern := range map[string]string{
		"../../cmd/weave/testdata/promises.txt": `(?m)^route (.*)$`, "../../docs/reference/http.md": "`([A-Z]+ /[^`]*)`",
	} {
		text, err := os.ReadFile(file)
		routes := regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1)
		if len(routes) == 0 {
			t.Fatalf("%s has no routes: %v", file, err)
		}
		for _, m := range routes {
			route := strings.Replace(m[1], "{part}", "peers", 1)
			if !serves(t, whole, route) {
				t.Errorf("%s is not served", route)
			}
			if got, want := serves(t, bare, route), !optional.MatchString(route); got != want {
				t.Errorf("without addresses and names, %s is served: %v, want %v", route, got, want)
			}
		}
	}
}
