package dataplane

import (
	"testing"
	"time"

	"weave.example/weave/peer"
)

// A loop that a frame has woken does not rest again at once, even if no heartbeat is due.
func TestStirredLoopStaysAwake(t *testing.T) {
	s := newSide(t, newSink())
	defer s.dp.CloseSockets()
	for stirred, want := range map[bool]time.Duration{false: peer.PaceIdle, true: peer.PaceBusy} {
		if got := s.sessions.pace(time.Now(), stirred); got != want {
			t.Errorf("stirred is %v: the next tick comes after %v, want %v", stirred, got, want)
		}
	}
}
