package names

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"weave.example/weave/internal/store"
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

func TestWhenNamesAreKnown(t *testing.T) {
	st, until := openStore(t), time.Unix(1000, 0)
	for name, c := range map[string]struct{ restored, met, complete, late, want bool }{
		"nothing is lacking":           {restored: true, met: true, complete: true, want: true},
		"a peer is missing":            {restored: true, complete: true},
		"a peer's names are missing":   {restored: true, met: true},
		"the wait for peers is over":   {restored: true, late: true, want: true},
		"local names are not restored": {met: true, complete: true, late: true},
	} {
		l := &Server{Store: st, Log: slog.New(slog.DiscardHandler)}
		l.start = start{until: until, restored: c.restored, met: c.met, complete: func() bool { return c.complete }}
		if l.review(until.Add(-1)); c.late {
			l.review(until)
		}
		if l.Known() != c.want {
			t.Errorf("%s: got %v", name, l.Known())
		}
	}
}

func TestPeersAreSavedForTheNextRun(t *testing.T) {
	st := openStore(t)
	for _, c := range []struct {
		name      string
		reachable map[peer.Name]uint64 // nil: the previous run has saved nothing
		had       []peer.Name
		hadSome   bool
	}{
		{"upgraded", nil, nil, true},
		{"with a peer", map[peer.Name]uint64{thisHost: 1, otherHost: 1}, []peer.Name{otherHost}, false},
		{"alone", map[peer.Name]uint64{thisHost: 1}, nil, false},
	} {
		l := &Server{Name: thisHost, Joined: true, Store: st, reported: c.reachable}
		if c.reachable != nil {
			l.savePeers()
		}
		if l.begin(nil); !slices.Equal(l.start.had, c.had) || l.start.hadSome != c.hadSome {
			t.Errorf("%s: got %v and %v", c.name, l.start.had, l.start.hadSome)
		}
	}
}

func TestBootIsNoticed(t *testing.T) {
	st := openStore(t)
	l := &Server{Name: thisHost, Store: st}
	l.savePeers()
	if _, booted := savedPeers(st); booted {
		t.Error("a restart counts as a boot")
	}
	st.Keep(store.Save{Key: keyPeers, Value: []byte(otherHost.String() + " boot=earlier")})
	if had, booted := savedPeers(st); !booted || len(had) != 1 {
		t.Errorf("after a boot: %v, %v", had, booted)
	}
}
