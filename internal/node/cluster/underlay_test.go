package cluster

import (
	"net/netip"
	"testing"

	"weave.example/weave/peer"
)

func TestNothingIsRelayedIntoTunnels(t *testing.T) {
	v := &peer.View{Peers: []*peer.PeerView{{Port: 6783, Addresses: []string{"192.0.2.1:6783"}}, {Port: 443, Addresses: []string{"[2001:db8::2]:443"}}}}
	for to, want := range map[string]bool{
		"192.0.2.1:6783": true, "192.0.2.1:6784": true, "192.0.2.1:6785": true, "[2001:db8::2]:444": true,
		"192.0.2.1:6782": false, "192.0.2.1:6786": false, "198.51.100.1:6784": false, "198.51.100.1:443": false,
	} {
		if at := netip.MustParseAddrPort(to); IsTunnel(v, "udp", at) != want || IsTunnel(v, "tcp", at) {
			t.Errorf("%s: want %v for UDP, and false for TCP", to, want)
		}
	}
}
