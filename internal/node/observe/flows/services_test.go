package flows

import (
	"slices"
	"testing"

	"weave.example/weave/internal/api"
	"weave.example/weave/stack/tally"
)

func TestClusterIPs(t *testing.T) {
	backend := func(n byte, pod string) api.Backend {
		return api.Backend{Address: address(n), Pod: pod, Ready: true, Ports: map[string]uint16{"tcp/80": 8080}}
	}
	count := func(to byte, port uint16, bytes uint64) tally.Count {
		return tally.Count{Kind: tally.Seen, Proto: 6, From: address(1), To: address(to), Port: port, Bytes: bytes}
	}
	all := clusterIPs{
		address(101): {Backends: []api.Backend{backend(2, "db")}},
		address(102): {Backends: []api.Backend{backend(3, ""), backend(4, ""), backend(5, "")}},
		address(103): {},
	}
	got := sum(all.translate([]tally.Count{count(101, 80, 1), count(2, 8080, 2), count(102, 80, 4), count(4, 8080, 8), count(103, 80, 16), count(101, 81, 32)}))
	if want := []tally.Count{count(2, 8080, 2), count(4, 8080, 12), count(103, 80, 16), count(101, 81, 32)}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
