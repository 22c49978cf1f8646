package names

import (
	"slices"
	"testing"
	"time"

	"weave.example/weave/dns"
	"weave.example/weave/peer"
)

// A peer can be dismissed by its nickname for as long as its names may be kept.
func TestNicknamesOutlastTheirPeers(t *testing.T) {
	left := time.Unix(1000, 0)
	with := func(nickname string) *peer.View {
		return &peer.View{Peers: []*peer.PeerView{{Name: otherHost, Nickname: nickname}}}
	}
	for name, c := range map[string]struct {
		view    *peer.View
		carried peer.Carried
		after   time.Duration
		who     string
		found   bool
	}{
		"within the grace period": {&peer.View{}, nil, dns.Grace - 1, "host2", true},
		"after it":                {&peer.View{}, nil, dns.Grace, "host2", false},
		"after it, by name":       {&peer.View{}, nil, dns.Grace, otherHost.String(), true},
		"on the kernel path":      {&peer.View{}, peer.Carried{otherHost: false}, time.Hour, "host2", true},
		"back":                    {with("host2"), nil, time.Hour, "host2", true},
		"back and renamed":        {with("host3"), nil, time.Second, "host2", false},
	} {
		var seen seenPeers
		seen.note(with("host2"), nil, left.Add(-time.Hour))
		seen.note(&peer.View{}, c.carried, left)
		seen.note(c.view, c.carried, left.Add(c.after))
		if got := seen.called(c.who); slices.Contains(got, otherHost) != c.found {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
