package dataplane

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/stack"
)

// A remote port maps to its peer. All other ports, including local ones, map to none.
func TestRemotesByPort(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		port := rapid.OneOf(
			rapid.Uint16Range(uint16(datapath.FirstRemotePort), uint16(datapath.FirstRemotePort)+200), rapid.Uint16Range(uint16(datapath.FirstRemotePort), 65535),
		)
		ports := map[stack.Port]*peerState{}
		for _, p := range rapid.SliceOfN(port, 0, 50).Draw(t, "ports") {
			ports[stack.Port(p)] = &peerState{Remote: &datapath.Remote{Port: stack.Port(p)}}
		}
		r := datapath.NewRemotes(ports, func(p *peerState) *datapath.Remote { return p.Remote })
		for p := range 1 << 16 {
			var want *datapath.Remote
			if s := ports[stack.Port(p)]; s != nil {
				want = s.Remote
			}
			if got := r.Of(stack.Port(p)); got != want {
				t.Fatalf("port %d: %v, want %v", p, got, want)
			}
		}
		all := slices.Collect(r.All())
		if len(all) != len(ports) || !slices.IsSortedFunc(all, func(a, b *datapath.Remote) int { return int(a.Port) - int(b.Port) }) {
			t.Fatalf("%d peers of %d, or in disorder", len(all), len(ports))
		}
		for range r.All() {
			break
		}
	})
}
