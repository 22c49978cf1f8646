package datapath

import (
	"math"
	"testing"
	"time"
)

// exchange simulates frames that arrive gap apart, and returns the fraction of time spent spinning and of frames that found the worker so.
func exchange(s *spin, frames int, gap time.Duration, bytes int) (spinning, caught float64) {
	const poll = 2 * time.Microsecond
	now := time.Unix(1, 0)
	for range frames {
		s.worked(bytes)
		began, next := now, now.Add(gap)
		for now.Before(next) && s.again(now) {
			now = now.Add(poll)
		}
		if spinning += float64(now.Sub(began)); now.Before(next) {
			s.slept(next.Sub(now))
		} else {
			caught++
		}
		now = next
	}
	return spinning / float64(time.Duration(frames)*gap), caught / float64(frames)
}

// rested returns the state of a worker after an idle minute.
func rested() *spin {
	s := &spin{}
	s.slept(time.Minute)
	return s
}

// A worker spins while frames arrive quickly, and sleeps otherwise.
func TestSpinPays(t *testing.T) {
	for _, c := range []struct {
		name     string
		gap      time.Duration
		bytes    int
		from, to float64
	}{
		{"quick answers", 60 * time.Microsecond, 100, 0.9, 1.1},
		{"slow answers", 300 * time.Microsecond, 100, 0, 0.02},
		{"slower answers", time.Millisecond, 100, 0, 0.01},
		{"rare frames", 5 * time.Millisecond, 100, 0, 0},
		{"bulk", 60 * time.Microsecond, 64 << 10, 0, 0},
	} {
		s := rested()
		exchange(s, 1000, c.gap, c.bytes) // spends its savings
		if got, _ := exchange(s, 10_000, c.gap, c.bytes); got < c.from || got > c.to {
			t.Errorf("%s: spinning %.3f of the time, want %.2f to %.2f", c.name, got, c.from, c.to)
		}
	}
	s := rested()
	exchange(s, 1000, time.Millisecond, 100)
	exchange(s, 500, 60*time.Microsecond, 100)
	if got, _ := exchange(s, 100, 60*time.Microsecond, 100); got < 0.9 {
		t.Errorf("after slow answers it spins for quick ones %.2f of the time", got)
	}
}

// Savings carry a worker through a slow start, and through stalls of a quick exchange.
func TestSpinOutlasts(t *testing.T) {
	s := rested()
	exchange(s, soonEnough, time.Millisecond, 100)
	if _, caught := exchange(s, 8, time.Millisecond, 100); caught < 1 {
		t.Errorf("it spins for %.2f of the frames of a slow start", caught)
	}
	for stall := range 3 {
		exchange(s, 2, 5*time.Millisecond, 100)
		if _, caught := exchange(s, 200, 40*time.Microsecond, 100); caught < 1 {
			t.Errorf("after stall %d it spins for %.2f of the frames", stall+1, caught)
		}
	}
}

// A worker that loses a yield sleeps for a moment. Beside a busy task it keeps sleeping, also if its traffic pauses.
func TestSpinPauses(t *testing.T) {
	s, now := rested(), time.Unix(1, 0)
	// run simulates frames that arrive after one poll each. Every nth yield takes a time slice. It returns the number of polls.
	run := func(d time.Duration, nth int) (polls int) {
		for end := now.Add(d); now.Before(end); now = now.Add(pollTime) {
			s.slept(0)
			if s.worked(100); !s.again(now) {
				continue
			}
			if polls++; polls%nth == 0 {
				s.yielded(now, now.Add(3*time.Millisecond))
				now = now.Add(3 * time.Millisecond)
			}
			s.again(now.Add(pollTime))
		}
		return polls
	}
	if n := run(time.Second, 3000); n < 80_000 {
		t.Errorf("%d polls in a second with a stall every 30 ms", n)
	}
	run(time.Second, 200)
	now = now.Add(time.Minute)
	if n := run(3*time.Second, 200); n < 200 || n > 600 {
		t.Errorf("%d polls in three seconds beside a busy task, want one attempt a second", n)
	}
	run(maxPause, math.MaxInt)
	if n := run(10*time.Millisecond, math.MaxInt); n != 1000 {
		t.Errorf("%d of 1,000 polls once nobody else is busy", n)
	}
}

// Only the last non-empty turn decides whether traffic is bulk. With its own TCP/IP stack, a worker uses short polls only for bulk traffic.
func TestLoaded(t *testing.T) {
	l, own := &Worker{dp: &Dataplane{}}, &Worker{dp: &Dataplane{OwnStack: true}}
	l.spin.soon, own.spin.soon = soonEnough, soonEnough
	now := time.Unix(0, 0)
	for _, c := range []struct {
		bytes int
		want  bool
	}{{100, false}, {bulkBytes, true}, {64 << 10, true}, {bulkBytes - 1, false}} {
		l.spin.worked(c.bytes)
		own.spin.worked(c.bytes)
		for range 3 {
			l.spin.again(now)
			own.spin.again(now)
			if !l.shortPolls() || own.shortPolls() != c.want {
				t.Errorf("after %d bytes: dozes: %v; with a stack of its own: %v, want %v", c.bytes, l.shortPolls(), own.shortPolls(), c.want)
			}
			now = now.Add(2 * spinWorth)
		}
	}
}

// Short polls start only after several consecutive short sleeps.
func TestSleepsOften(t *testing.T) {
	var s spin
	for range 100 { // heartbeats of both ends, and their answers
		s.slept(time.Second)
		for range 3 {
			s.slept(time.Millisecond / 2)
			if s.often() {
				t.Fatal("heartbeats count as traffic")
			}
		}
	}
	for range soonEnough {
		s.slept(time.Millisecond)
	}
	if !s.often() {
		t.Error("a frame each millisecond does not count as traffic")
	}
}
