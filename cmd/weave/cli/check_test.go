package cli

import (
	"slices"
	"testing"

	"weave.example/weave/internal/api"
)

func TestCheckChoosesHosts(t *testing.T) {
	var r api.Report
	r.Router.Connections = []api.Connection{
		{Address: "192.0.2.2:40000", State: api.StateEstablished, Path: &api.Path{NickName: "two", Kind: "direct", Address: "192.0.2.2:6783"}},
		{Address: "192.0.2.3:6783", State: api.StateFailed, Error: "i/o timeout"},
		{Address: "192.0.2.4:6783", State: api.StateFailed, Error: "i/o timeout", Needless: true},
	}
	if got, want := peersOf(r), []string{"192.0.2.3:6783"}; !slices.Equal(got, want) {
		t.Errorf("checks %v, want %v", got, want)
	}
	for port, want := range map[string]bool{"": true, "6783": true, "6799": false} {
		if got := pathTo(r, "two", port); (got != nil) != want {
			t.Errorf("port %q: the path is %v; want a path: %t", port, got, want)
		}
	}
}
