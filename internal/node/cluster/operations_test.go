package cluster

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/internal/api"
	"weave.example/weave/peer"
)

// oneName resolves only the name "known".
type oneName struct{}

func (oneName) LookupNetIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	if host != "known" {
		return nil, errors.New("no such host")
	}
	return []netip.Addr{netip.MustParseAddr("10.0.0.1")}, nil
}

func TestCheckTargets(t *testing.T) {
	good, bad := checkTargets(t.Context(), oneName{}, []string{"unknown", "known:99", "a:b:c", "[fd00::1]:6783", "fd00::2"})
	if want := []string{"known:99", "[fd00::1]:6783", "fd00::2"}; !slices.Equal(good, want) {
		t.Errorf("accepted %q, want %q", good, want)
	}
	const want = `cannot resolve peer "unknown": no such host` + "\n" + `invalid peer name "a:b:c", should be host[:port]`
	if api.KindOf(bad) != api.KindInvalid || bad.Error() != want {
		t.Errorf("refused with %#v, want %q", bad, want)
	}
}

func TestForgetWarnings(t *testing.T) {
	v := &peer.View{
		Targets:     []string{"host2:7000", "10.0.0.3"},
		Connections: []peer.ConnView{{Address: "10.0.0.4:6783", Nickname: "host4"}, {Address: "[fd00::7]:6783"}},
		Peers:       []*peer.PeerView{{Nickname: "self"}, {Name: peer.Name{2}, Nickname: "host5"}},
		Lost:        map[peer.Name]string{{3}: "10.0.0.6:6783"},
	}
	for texts, want := range map[string]string{
		"host2:7000 10.0.0.3 10.0.0.4 host4 host5 10.0.0.6 fd00::7": "",
		"host2":         "host2:7000 stays a target",
		"10.0.0.3:6783": "10.0.0.3 stays a target",
		"host2:7001":    "host2:7001 is neither",
		"host4 host9":   "host9 is neither",
		"self":          "self is neither",
		"a:b:c":         "a:b:c is neither",
	} {
		got := forgetWarnings(v, strings.Fields(texts))
		if len(got) != min(len(want), 1) || !strings.HasPrefix(strings.Join(got, ""), want) {
			t.Errorf("forget %s: %q, want %q", texts, got, want)
		}
	}
}
