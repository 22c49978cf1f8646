package observe

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/peer"
)

// Nobody watches when the hosts go. host1 shuts down, host2 vanishes, and the member host3 vanishes.
func TestLostHostsAreRemembered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, 4)
		s := n.surveys[0]
		var forgotten atomic.Bool
		s.View = func() *peer.View {
			v := n.Hosts[0].View()
			if v.Lost = map[peer.Name]string{n.Hosts[3].Name: "c:1"}; !forgotten.Load() {
				v.Lost[n.Hosts[2].Name] = "b:1"
			}
			return v
		}
		go func() { _ = s.Run(t.Context()) }()
		<-time.After(time.Hour)
		lost := time.Now()
		n.Show(n.Hosts[0])
		s.ViewChanged(nil)
		<-time.After(time.Hour)
		n.name.Store("expired")

		got, _ := s.Survey(t.Context(), false)
		if len(got.Hosts) != 3 {
			t.Fatalf("got %+v, want host0, host2 and host3", got.Hosts)
		}
		for i, remedy := range []string{"'weave remove host2'", "'weave remove host3'"} {
			h := got.Hosts[i+1]
			if h.Since.Sub(lost).Abs() > time.Second || h.Containers != nil || h.LastContainers[0].Name != "web" || !strings.Contains(h.Silent, remedy) {
				t.Errorf("got %+v, want it lost at %v with web, and %s", h, lost, remedy)
			}
		}
		forgotten.Store(true)
		n.removed.Store(true)
		if got, _ = s.Survey(t.Context(), false); len(got.Hosts) != 1 {
			t.Errorf("after both remedies: %+v", got.Hosts)
		}
	})
}

func TestAttemptsJoinTheirLink(t *testing.T) {
	a, b := peer.Name{2}, peer.Name{4}
	r := roster{hosts: map[peer.Name]*entry{a: {addresses: []string{"shared:1"}}, b: {addresses: []string{"b:1", "shared:1"}}}}
	got := r.attribute(a, []api.Link{
		{Address: "b:1", State: api.StateFailed, Problem: "timeout", Attempts: []api.Attempt{{Address: "b:1", Error: "timeout"}}},
		{Address: "shared:1", State: api.StateFailed, Problem: "timeout"},
		{Peer: b.String(), State: api.StateEstablished, Problem: "relayed"},
	})
	if len(got) != 2 || got[0].Problem != "relayed" || len(got[0].Attempts) != 1 || got[1].Peer != "" {
		t.Errorf("got %+v, want the relayed link with one attempt, and the shared address", got)
	}
}
