package podman

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// Open reports the bridges that Podman creates, and not the host's interfaces that its networks use.
func TestBridges(t *testing.T) {
	r := newRig(t)
	for name, text := range map[string]string{
		"shop.json":    `{"driver": "bridge", "network_interface": "shop0", "options": {"isolate": "true"}}`,
		"lan.json":     `{"driver": "bridge", "network_interface": "br0", "options": {"mode": "unmanaged"}}`,
		"macvlan.json": `{"driver": "macvlan", "network_interface": "eth0"}`,
	} {
		if err := os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var got []string
	Open(Config{Store: r.cfg.Store, Dir: r.dir, Bridges: func(names []string) { got = names }})
	if !slices.Equal(got, []string{"shop0"}) {
		t.Errorf("the bridges are %q", got)
	}
}
