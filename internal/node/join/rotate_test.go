package join

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/peer"
)

// A host that drops out during a rotation counts as late.
func TestDroppedOut(t *testing.T) {
	a := &peer.PeerView{Name: peer.Name{1}, Nickname: "a"}
	b := &peer.PeerView{Name: peer.Name{2}, Nickname: "b"}
	c := &peer.PeerView{Name: peer.Name{3}}
	if got := droppedOut([]*peer.PeerView{a, b}, []*peer.PeerView{{Name: a.Name}, c}); !slices.Equal(got, []string{"b"}) {
		t.Errorf("got %q, want b", got)
	}
}

// A late host that is unreachable for a moment is still late.
func TestAwaitOutlastsNewConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &Hosts{Mesh: new(cluster.Mesh)}
		with := &peer.View{Peers: []*peer.PeerView{{Name: peer.Name{1}, Nickname: "a"}}}
		h.Mesh.View.Store(with)
		time.AfterFunc(time.Second, func() { h.Mesh.View.Store(new(peer.View)) })
		time.AfterFunc(2*time.Second, func() { h.Mesh.View.Store(with) })
		if got := h.await(t.Context(), func(*peer.PeerView) bool { return true }); !slices.Equal(got, []string{"a"}) {
			t.Errorf("got %q, want a", got)
		}
	})
}
