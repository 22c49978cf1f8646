package cluster

import (
	"strings"
	"testing"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/peer"
)

func TestLinksInPlainWords(t *testing.T) {
	alive := peer.Name{2}
	v := &peer.View{Peers: []*peer.PeerView{{Name: alive, Port: 7000}}}
	for want, c := range map[string]peer.ConnView{
		"no answer at a:7000; check that the host runs and that TCP port 7000 is open": {Cause: peer.CauseUnanswered},
		"nothing listens at a:7000; launch weave there":                                {Cause: peer.CauseClosed},
		"no connection by TCP, so the hosts depend on a third; open TCP port 7000":     {Cause: peer.CauseUnanswered, Expected: alive},
		"a:7000 does not accept this host's password":                                  {Cause: peer.CauseWrongPassword},
		"the error": {},
	} {
		c.Address, c.Reason = "a:7000", "the error"
		if l := dialledLink(v, c, ""); !strings.HasPrefix(l.Advice(), want) || l.Attempts[0].Error != c.Reason || (l.Peer == "") != c.Expected.IsZero() {
			t.Errorf("got %+v, want %q", l, want)
		}
	}
	remedy := func(reason, want string) {
		t.Helper()
		if got := pathRemedy(v, alive, api.Link{Path: "relayed", Reason: reason}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	remedy(dataplane.TextSlower, "")
	remedy("no answer", "open UDP port 7000 between the hosts")
	v.Connections = []peer.ConnView{{Expected: alive, Reason: "timeout"}}
	remedy("no answer", "open TCP and UDP port 7000 between the hosts")
}

func TestChosenDetoursAreNoProblem(t *testing.T) {
	neighbour := peer.Neighbour{PeerView: &peer.PeerView{Name: peer.Name{2}}}
	for i, c := range []struct {
		view   peer.View
		reason string
		want   bool
	}{
		{peer.View{}, dataplane.TextSlower, true},
		{peer.View{}, "no address known", false},
		{peer.View{NoDiscovery: true}, "no address known", true},
		{peer.View{NoDiscovery: true, Neighbours: []peer.Neighbour{neighbour}}, "no answer by UDP at 1 address", false},
	} {
		if got := isChosen(&c.view, api.Link{Peer: neighbour.Name.String(), Path: "relayed", Reason: c.reason}); got != c.want {
			t.Errorf("case %d: got %v", i, got)
		}
	}
}
