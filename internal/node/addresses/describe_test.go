package addresses

import (
	"slices"
	"testing"

	"weave.example/weave/internal/api"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/networks"
)

func TestDescribeNamesStoppedHost(t *testing.T) {
	a := newHost(t, 0, t.TempDir())
	b := newHost(t, 1, t.TempDir())
	connect(t, a, b)
	web, _, err := b.Create(t.Context(), networks.Create{Network: networks.Network{Name: "web"}})
	if err != nil {
		t.Fatal(err)
	}
	b.SetUse(web.ID, 3)
	until(t, a, "web", func(s *networks.Network) bool { return s != nil && len(s.Use) > 0 })
	v := *a.mesh.View.Load()
	v.Peers = v.Peers[:1]
	v.Absent = []peer.Contact{{Name: b.self, Nickname: "two"}}
	a.mesh.View.Store(&v)
	d := api.Description{Scope: api.WithCatalogue}
	a.Describe(t.Context(), &d)
	if len(d.Networks) != 1 || !slices.Equal(d.Networks[0].Hosts, []string{"two(3)"}) {
		t.Errorf("the networks are %+v", d.Networks)
	}
}
