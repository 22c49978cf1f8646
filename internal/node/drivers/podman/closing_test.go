package podman

import (
	"path/filepath"
	"testing"

	"weave.example/weave/internal/api"
)

// A closing option is refused, unless the network already has it. Options that hold may differ between hosts.
func TestClosingOptions(t *testing.T) {
	const icc = "com.docker.network.bridge.enable_icc"
	r := newRig(t)
	for i, c := range []struct {
		name            string
		options         map[string]string
		stored, refused bool
	}{
		{name: "old", options: map[string]string{icc: "false", "mtu": "1300"}, stored: true},
		{name: "old", options: map[string]string{icc: "false", "isolate": "true"}},
		{name: "old", options: map[string]string{"no_default_route": "1"}, refused: true},
		{name: "new", options: map[string]string{icc: "false"}, refused: true},
		{name: "weave", options: map[string]string{"isolate": "true"}, refused: true},
	} {
		req := api.NetworkRequest{Name: c.name, Options: c.options, New: !c.stored, File: filepath.Join(r.dir, c.name+".json")}
		if _, err := r.JoinNetwork(t.Context(), req); (err != nil) != c.refused {
			t.Errorf("request %d: %v", i, err)
		}
	}
	if got := r.catalogue.List().Find("old").Options; got["mtu"] != "1300" {
		t.Errorf("the old network was replaced, and has %v", got)
	}
}
