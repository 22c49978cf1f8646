package addresses

import (
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/store"
	"weave.example/weave/ipam"
	"weave.example/weave/peer"
)

// viewOf returns the view of the host h1 with some targets. h2 is down, h3 refuses, h4 has no address, and h5 is connected.
func viewOf(targets ...string) *peer.View {
	retry := time.Unix(1, 0)
	return &peer.View{Self: peer.PeerView{Port: peer.DefaultPort}, Targets: targets, Connections: []peer.ConnView{
		{Address: "h1:6783", State: peer.StateFailed, Reason: "ourself"},
		{Address: "h2:6783", State: peer.StateFailed, Reason: "closed", Cause: peer.CauseClosed, Retry: retry},
		{Address: "h2:7000", State: peer.StateConnecting},
		{Address: "h3:6783", State: peer.StateRetrying, Reason: "refused", Cause: peer.CauseWrongPassword},
		{Address: "h4:6783", State: peer.StateFailed, Reason: "no such host", Cause: peer.CauseUnresolved, Retry: retry},
		{Address: "h5:6783", State: peer.StateEstablished, Conn: 1},
	}}
}

func TestElectorsAndAdvice(t *testing.T) {
	const (
		down    = "h2 does not answer: run 'weave launch' there, and open its port "
		refuses = "h3 refuses this host's password: run 'weave connect h3' here, which says what to run there"
		alone   = ". To go on alone, run 'weave forget "
	)
	for _, c := range []struct {
		targets []string
		init    ipam.Init
		count   int
		advice  string
	}{
		{[]string{"h1"}, ipam.Init{}, 1, ""},
		{[]string{"h1", "h5"}, ipam.Init{}, 2, ""},
		{[]string{"h1", "h2"}, ipam.Init{}, 2, down + "6783" + alone + "h2'"},
		{[]string{"h1", "h2", "h3"}, ipam.Init{}, 3, down + "6783. " + refuses + alone + "h2 h3'"},
		{[]string{"h2:7000"}, ipam.Init{}, 2, "h2:7000" + down[2:] + "7000" + alone + "h2:7000'"},
		{[]string{"h4"}, ipam.Init{}, 2, "h4 is not connected: 'weave status connections' says why" + alone + "h4'"},
		{[]string{"h2"}, ipam.Init{Count: 3}, 2, down + "6783"},
		{[]string{"h2"}, ipam.Init{Mode: ipam.InitObserver}, 2, down + "6783"},
	} {
		count, missing := electors(viewOf(c.targets...))
		if got := advice(missing, c.init); count != c.count || got != c.advice {
			t.Errorf("%v, %+v: %d electors and %q, want %d and %q", c.targets, c.init, count, got, c.count, c.advice)
		}
	}
}

func TestWaitRedialsMissingTargets(t *testing.T) {
	st, err := store.Open(filepath.Join(t.TempDir(), "weave.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	cfg, err := config.ParseAddressFlags(config.AddressFlags{Range: config.DefaultRange})
	if err != nil {
		t.Fatal(err)
	}
	m := &cluster.Mesh{In: make(chan peer.Input, 256)}
	m.View.Store(viewOf("h2"))
	l := OpenAllocator(cfg, ipam.Config{Name: peer.Name{2, 1}}, st, m, slog.New(slog.DiscardHandler))
	redials := func(in ipam.Input) (n int) {
		l.Feed(in)
		l.Feed(ipam.Tick{})
		for len(m.In) > 0 {
			if _, ok := (<-m.In).(peer.Connect); ok {
				n++
			}
		}
		return n
	}
	if n := redials(l.look()[0]); n != 0 {
		t.Errorf("%d redials while nothing waits", n)
	}
	if n := redials(ipam.Prime{ID: 1}); n != 1 {
		t.Errorf("%d redials in one tick of a wait, want 1", n)
	}
}
