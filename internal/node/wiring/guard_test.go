package wiring

import (
	"testing"
	"time"
)

// Occasional interference is repaired at once. Persistent interference causes a backoff until it stops.
func TestContest(t *testing.T) {
	var c contest
	now := time.Unix(1e9, 0)
	for range 20 {
		now = now.Add(15 * time.Second)
		if pause := c.restored(now); pause != 0 {
			t.Fatalf("a pause of %v for four a minute", pause)
		}
	}
	last := time.Duration(0)
	for i := range 15 {
		now = now.Add(time.Second + last)
		pause := c.restored(now)
		if pause < last || pause > maxBackoff || i > contestLimit && pause == 0 {
			t.Fatalf("restoration %d: a pause of %v after one of %v", i, pause, last)
		}
		if last = pause; c.calm(now) {
			t.Fatal("a fight ended at once")
		}
	}
	if last != maxBackoff {
		t.Errorf("the last pause was %v", last)
	}
	if !c.calm(now.Add(contestSpan+maxBackoff)) || c.calm(now.Add(time.Hour)) || c.restored(now.Add(time.Hour)) != 0 {
		t.Errorf("the fight does not end once: %+v", c)
	}
}
