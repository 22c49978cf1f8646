package config

import (
	"slices"
	"testing"

	"weave.example/weave/runtime/proxy"
)

// The proxy listens on TCP only where -H says so.
func TestProxyEndpoints(t *testing.T) {
	const socket = "unix:///run/weave/weave.sock"
	for _, tt := range []struct {
		engine string
		flags  proxy.Endpoints
		list   []string
		open   []string
	}{
		{engine: "unix:///var/run/docker.sock", list: []string{socket}},
		{engine: "tcp://127.0.0.1:2375", list: []string{socket}},
		{engine: "tcp://[::1]:2375", list: []string{socket}},
		{engine: "tcp://localhost:2375", list: []string{socket}},
		{engine: "tcp://0.0.0.0:2375", list: []string{socket}},
		{engine: "tcp://:2375", list: []string{socket}},
		{engine: "tcp://192.0.2.1:2375", list: []string{socket}},
		{
			engine: "tcp://127.0.0.1:2375", flags: proxy.Endpoints{List: []string{":12375", "127.0.0.1:1"}},
			list: []string{":12375", "127.0.0.1:1"}, open: []string{"tcp://0.0.0.0:12375"},
		},
		{
			engine: "unix:///var/run/docker.sock", flags: proxy.Endpoints{List: []string{":12375"}, TLS: proxy.TLS{On: true}},
			list: []string{":12375"}, open: []string{"tcp://0.0.0.0:12375"},
		},
		{
			engine: "unix:///var/run/docker.sock", flags: proxy.Endpoints{List: []string{":12375"}, TLS: proxy.TLS{Verify: true}},
			list: []string{":12375"},
		},
	} {
		c := ProxyConfig{Endpoints: tt.flags}
		err := c.ResolveEndpoints(true, "/run/weave", tt.engine)
		if err != nil || !slices.Equal(c.Endpoints.List, tt.list) || !slices.Equal(c.Open(), tt.open) {
			t.Errorf("%s, -H %q: listens on %q, of which %q are open; %v", tt.engine, tt.flags.List, c.Endpoints.List, c.Open(), err)
		}
	}
}
