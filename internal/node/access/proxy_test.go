package access

import (
	"strings"
	"testing"

	"weave.example/weave/internal/api"
)

func TestProxyWarnings(t *testing.T) {
	plain := api.HostProxyRequest{At: "127.0.0.1:1080"}
	wide := api.HostProxyRequest{At: "127.0.0.1:1080", Network: "shop", Outside: true}
	for change, want := range map[[2]api.HostProxyRequest]string{
		{{}, plain}: "", {plain, plain}: "", {plain, {}}: "", {}: "no proxy was running",
		{wide, plain}:                         "a host has one proxy, so this replaces that of 'weave proxy --network shop --outside 127.0.0.1:1080'",
		{{At: plain.At, Public: true}, plain}: "a host has one proxy, so this replaces that of 'weave proxy --public 127.0.0.1:1080'",
	} {
		if got := strings.Join(proxyWarnings(change[0], change[1]), ""); got != want {
			t.Errorf("%+v: got %q, want %q", change, got, want)
		}
	}
}
