package dataplane

import (
	"testing"

	"weave.example/weave/runtime"
)

func TestTrafficTotalNeverFalls(t *testing.T) {
	sent := map[string]uint64{"device": 1000}
	total := newTrafficTotal(func() map[string]runtime.Traffic {
		all := map[string]runtime.Traffic{}
		for key, n := range sent {
			all[key] = runtime.Traffic{Sent: n, Received: 2 * n}
		}
		return all
	})
	for _, step := range []struct {
		what string
		sent map[string]uint64
		want uint64
	}{
		{"a device of the previous daemon counts on", map[string]uint64{"device": 1010}, 10},
		{"a peer comes", map[string]uint64{"device": 1010, "peer": 5}, 15},
		{"the peer goes", map[string]uint64{"device": 1011}, 16},
		{"the device is created again", map[string]uint64{"device": 4}, 20},
	} {
		sent = step.sent
		if got := total.update(); got != (runtime.Traffic{Sent: step.want, Received: 2 * step.want}) {
			t.Errorf("%s: %+v, want %d sent", step.what, got, step.want)
		}
	}
}
