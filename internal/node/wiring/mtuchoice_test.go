package wiring

import (
	"slices"
	"testing"
	"time"

	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/peer"
)

func TestMTUChoice(t *testing.T) {
	const away, measuring = -1, 0
	type phase struct{ seconds, fit int } // of the path to the narrow peer
	for _, c := range []struct {
		name     string
		expected bool
		phases   []phase
		want     []int // the MTUs that follow 1398
	}{
		{"widens", true, []phase{{5, 1298}, {31, 1398}}, []int{1298, 1398}},
		{"widens briefly", true, []phase{{5, 1298}, {20, 1398}, {1, 1298}, {20, 1398}}, []int{1298}},
		{"widens and is measured again", true, []phase{{5, 1298}, {15, 1398}, {2, measuring}, {14, 1398}}, []int{1298, 1398}},
		{"narrows for one check", true, []phase{{5, 1398}, {1, 1298}, {5, 1398}}, nil},
		{"reboots", true, []phase{{5, 1298}, {240, away}, {3, measuring}, {60, 1298}}, []int{1298}},
		{"stays away", true, []phase{{5, 1298}, {335, away}}, []int{1298, 1398}},
		{"has left", false, []phase{{5, 1298}, {31, away}}, []int{1298, 1398}},
	} {
		var (
			choice       mtuChoice
			got          []int
			now, current = time.Unix(0, 0), 1398
			wide, narrow = peer.Name{1}, peer.Name{2}
		)
		for _, p := range c.phases {
			v, reports := &peer.View{}, dataplane.PathReports{}
			add := func(n peer.Name, fit int) {
				r := reports[n]
				r.Kind, r.Fit = peer.CandidateDirect, fit
				v.Peers, reports[n] = append(v.Peers, &peer.PeerView{Name: n, MTU: 1398}), r
			}
			if add(wide, 1398); p.fit != away {
				add(narrow, p.fit)
			}
			for range p.seconds {
				now = now.Add(mtuInterval)
				choice.observe(now, v, reports, func(peer.Name) bool { return c.expected })
				if _, next := choice.choose(now, current); next != current {
					current, got = next, append(got, next)
				}
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("a peer that %s: MTUs %v, want %v", c.name, got, c.want)
		}
	}
}
