package dataplane

import (
	"testing"
	"time"

	"weave.example/weave/peer"
)

func TestTicksThinOutOnlyWhileLate(t *testing.T) {
	var l lateness
	now := time.Unix(1e9, 0)
	l.reset(now, peer.PaceBusy)
	// ticks serves the timer n times, each late by delay, and returns how many ticks ran.
	ticks := func(n int, delay time.Duration) (ran int) {
		for range n {
			now = now.Add(peer.PaceBusy + delay)
			if l.fired(now, peer.PaceBusy); l.allows(now) {
				ran++
			}
		}
		return ran
	}
	if ran := ticks(20, 100*time.Millisecond); ran != 20 {
		t.Errorf("%d of 20 ticks on a busy machine", ran)
	}
	if ticks(1, time.Minute) != 1 || !l.allows(now) || l.at(now) != time.Minute {
		t.Errorf("after one pause: ticks are held back, or the loop is late by %v", l.at(now))
	}
	if ran := ticks(20, 750*time.Millisecond); ran < 5 || ran > 7 {
		t.Errorf("%d ticks in 20 s of overload", ran)
	}
	if ran := ticks(20, 0); ran != 20 || l.at(now) != 0 {
		t.Errorf("%d of 20 ticks after the overload, late by %v", ran, l.at(now))
	}
}

func TestShortOnlyWhileLateForLong(t *testing.T) {
	var l lateness
	now := time.Unix(1e9, 0)
	l.reset(now, peer.PaceBusy)
	for _, c := range []struct {
		what    string
		firings int
		delay   time.Duration
		short   bool
	}{
		{"a busy machine", 200, 100 * time.Millisecond, false},
		{"one pause", 1, time.Minute, false},
		{"calm", 50, 0, false},
		{"a moment of overload", 3, time.Second, false},
		{"lasting overload", 10, time.Second, true},
		{"a moment of calm", 20, 0, true},
		{"lasting calm", 120, 0, false},
		{"two pauses in a row", 2, 20 * time.Second, true},
	} {
		for range c.firings {
			now = now.Add(peer.PaceBusy + c.delay)
			l.fired(now, peer.PaceBusy)
			l.account(peer.PaceBusy)
		}
		if got := l.short.Load(); got != c.short {
			t.Errorf("after %s: short is %t", c.what, got)
		}
	}
}
