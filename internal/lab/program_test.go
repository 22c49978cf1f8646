package lab

import (
	"testing"
	"time"
)

// A crash long after a signal such as HUP is not taken for the signal's effect.
func TestFaulted(t *testing.T) {
	var r run
	now := time.Now()
	if r.faulted(now) {
		t.Error("a run without a signal counts as faulted")
	}
	r.signalled.Store(&now)
	if !r.faulted(now.Add(signalTimeout)) || r.faulted(now.Add(time.Minute)) {
		t.Errorf("a signal should explain an end after %v, and none after a minute", signalTimeout)
	}
}
