package clients

import (
	"maps"
	"slices"
	"testing"
	"time"
)

// A newcomer's older clients come after the network's, and its removals do not count.
func TestYield(t *testing.T) {
	n := newNetwork(t, 2)
	member := n.hosts[0]
	newcomer := n.hosts[1]
	n.must(member, Add{n.client("common", 1)}, "")
	n.pass(10 * time.Second)
	newcomer.side = 1
	n.connect()
	n.must(newcomer, Remove{"common"}, "")
	dropped := n.must(newcomer, Add{n.client("laptop", 2)}, "")
	n.must(newcomer, Add{n.client("tablet", 3)}, "")
	n.pass(time.Hour)
	n.must(member, Add{n.client("laptop", 4)}, "")

	n.must(newcomer, Yield{Theirs: maps.Clone(member.disk), Drop: []string{dropped.ID}}, "")
	newcomer.side = 0
	n.connect()
	n.pass(time.Minute)
	for _, h := range n.hosts {
		var got []byte
		for _, s := range h.view.Clients {
			got = append(got, s.Key[0])
		}
		if want := []byte{1, 4, 3}; !slices.Equal(got, want) {
			t.Errorf("%v has the clients %v, want %v", h.name, got, want)
		}
	}
}
