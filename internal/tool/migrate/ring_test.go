package migrate

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"testing"

	"weave.example/weave/internal/api"
)

func TestLentFromWrappedRing(t *testing.T) {
	var s snapshot
	err := json.Unmarshal([]byte(`{"Router": {"Name": "::1"}, "IPAM": {"Range": "10.32.0.0/16",
		"Entries": [{"Token": "10.32.0.8", "Peer": "::2"}, {"Token": "10.32.128.0", "Peer": "::1"}]}}`), &s)
	if err != nil {
		t.Fatal(err)
	}
	ring := []api.IPAMEntry{
		{Token: "10.32.0.0", Size: 7, Peer: "::1"}, {Token: "10.32.0.7", Size: 1<<15 - 6, Peer: "::2"}, {Token: "10.32.128.1", Size: 1<<15 - 1, Peer: "::1"},
	}
	if got := fmt.Sprint(s.lent(ring)); got != "[10.32.0.7 10.32.128.0]" {
		t.Errorf("lent %s", got)
	}
	if ring[2].Peer = "::3"; len(s.lent(ring)) != maxLent+1 {
		t.Errorf("lent %d addresses of a large block, want %d", len(s.lent(ring)), maxLent+1)
	}
}

func TestFreeAndBorrowed(t *testing.T) {
	var s snapshot
	err := json.Unmarshal([]byte(`{"Router": {"Name": "::1"}, "IPAM": {"Range": "10.32.0.0/16", "Entries": [{"Token": "10.32.0.8", "Peer": "::2"},
		{"Token": "10.32.7.7", "Peer": "::1"}, {"Token": "10.32.7.8", "Peer": "::2"}, {"Token": "10.32.255.0", "Peer": "::1"}]},
		"Allocations": [{"Address": "10.32.7.7/24"}, {"Address": "10.32.7.9/24"}, {"Address": "10.99.0.1/24"}]}`), &s)
	if err != nil {
		t.Fatal(err)
	}
	for subnet, want := range map[string]int64{"10.32.0.0/24": 8, "10.32.7.0/24": 0, "10.32.255.128/25": 128, "10.32.0.0/16": 264, "10.0.0.0/8": 264} {
		if got := s.free(netip.MustParsePrefix(subnet)); got != want {
			t.Errorf("%s has %d free addresses, want %d", subnet, got, want)
		}
	}
	for address, want := range map[string]bool{"10.32.0.7/16": false, "10.32.0.8/16": true, "10.32.7.9/24": false, "10.99.0.2/24": false} {
		if got := s.borrowed(netip.MustParsePrefix(address)); got != want {
			t.Errorf("borrowed(%s) = %t", address, got)
		}
	}
}
