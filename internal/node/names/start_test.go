package names

import (
	"testing"

	"weave.example/weave/peer"
)

func TestStartAwaitsPeers(t *testing.T) {
	self, other := &peer.PeerView{Name: peer.Name{2, 0, 0, 0, 0, 1}}, &peer.PeerView{Name: peer.Name{2, 0, 0, 0, 0, 2}}
	for name, c := range map[string]struct {
		had            []peer.Name
		hadSome, joins bool
		conn           peer.ConnView
		want           bool
	}{
		"alone":                          {want: true},
		"an earlier peer is missing":     {had: []peer.Name{other.Name}},
		"an earlier peer is back":        {had: []peer.Name{other.Name}, joins: true, want: true},
		"upgraded, alone":                {hadSome: true},
		"upgraded, with a peer":          {hadSome: true, joins: true, want: true},
		"a target is being dialled":      {conn: peer.ConnView{Address: "host2:6783", State: peer.StateConnecting}},
		"a target has failed":            {conn: peer.ConnView{Address: "host2:6783", State: peer.StateRetrying}, want: true},
		"a discovered address is tried":  {conn: peer.ConnView{Address: "192.0.2.1:6783", State: peer.StateConnecting}, want: true},
		"a neighbour is not reached yet": {conn: peer.ConnView{Peer: other.Name, State: peer.StatePending}},
	} {
		v := &peer.View{Self: *self, Peers: []*peer.PeerView{self}, Targets: []string{"host2"}, Connections: []peer.ConnView{c.conn}}
		if c.joins {
			v.Peers = append(v.Peers, other)
		}
		if got := (&start{had: c.had, hadSome: c.hadSome}).meets(v); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
