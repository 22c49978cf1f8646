package hosts

import (
	"slices"
	"testing"

	"weave.example/weave/peer"
)

// A host that drops out during a rotation counts as late.
func TestDroppedOut(t *testing.T) {
	a, b, c := &peer.PeerView{Name: peer.Name{1}, Nickname: "a"}, &peer.PeerView{Name: peer.Name{2}, Nickname: "b"}, &peer.PeerView{Name: peer.Name{3}}
	if got := droppedOut([]*peer.PeerView{a, b}, []*peer.PeerView{{Name: a.Name}, c}); !slices.Equal(got, []string{"b"}) {
		t.Errorf("got %q, want b", got)
	}
}
