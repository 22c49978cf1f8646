package migrate

import (
	"encoding/json"
	"fmt"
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
