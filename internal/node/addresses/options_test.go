package addresses

import (
	"strings"
	"testing"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime/networks"
)

func TestStoredClosingOptionIsProblem(t *testing.T) {
	dir := t.TempDir()
	h := newHost(t, 0, dir)
	old := networks.Network{Name: "shop", Options: map[string]string{"com.docker.network.bridge.host_binding_ipv4": "127.0.0.1"}}
	if _, _, err := h.Create(t.Context(), networks.Create{Network: old}); err != nil {
		t.Fatal(err)
	}
	h.stop()
	var d api.Description
	newHost(t, 0, dir).Describe(t.Context(), &d)
	if len(d.Problems) != 1 || d.Problems[0].Kind != api.ProblemOption || !strings.Contains(d.Problems[0].Text, "-p 127.0.0.1:") {
		t.Errorf("the problems are %v", d.Problems)
	}
}
