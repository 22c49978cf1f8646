package datapath

import "time"

const (
	// spinLimit is how long a worker busy-polls before it sleeps. On a virtual machine, waking a thread on an idle processor takes about a
	// third of that.
	spinLimit = 100 * time.Microsecond
	// A turn that moves bulkBytes indicates bulk traffic. Throughput then matters more than latency, and spinning only wastes time.
	bulkBytes = 4096
	// shortPollLimit is the longest sleep that bypasses Go's scheduler. It is well below the 10 ms after which the scheduler preempts.
	shortPollLimit = 2 * time.Millisecond
	// soonEnough is the number of consecutive short sleeps after which the worker uses short polls.
	soonEnough = 8
	// Spinning stops after spinCredit consecutive failures. It is then retried once in spinProbe idle periods.
	spinCredit = 4
	spinProbe  = 32
	// A spinning worker yields its processor at once and then every yieldEvery, because the application that sends the next frame may be
	// waiting for that processor. A yield that lasts longer than yieldLost went to a busy task, and suspends yielding for yieldPause.
	yieldEvery = 10 * time.Microsecond
	yieldLost  = 1500 * time.Microsecond
	yieldPause = 300 * time.Millisecond
)

// spin decides whether an idle worker busy-polls or sleeps. Spinning makes a quick exchange of small frames several times faster. It stops
// when replies take longer than spinLimit.
//
// The kernel need not reschedule between polls, so the worker calls sched_yield(2) now and then. Since Linux 6.18 a yield can cost a whole
// time slice of several milliseconds, so the worker stops yielding beside a busy task. A task in another scheduling group (a cgroup or a
// session's autogroup) gains from a yield only if its group is due.
//
//	          work                     nothing
//	busy ◄───────────── spinning ──────────────────► asleep
//	  │   credit + 1       ▲        credit - 1          ▲
//	  └────────────────────┘ small frames, credit left  │
//	  └─────────────────────────────────────────────────┘ else
type spin struct {
	spinning bool
	bulk     bool
	loaded   bool // the last non-empty turn moved at least bulkBytes
	soon     int  // consecutive sleeps no longer than shortPollLimit
	since    time.Time
	credit   int
	empty    uint      // number of idle periods
	yield    time.Time // time of the next yield
}

// worked records a turn that moved bytes.
func (s *spin) worked(bytes int) {
	if s.spinning {
		s.credit = min(s.credit+1, spinCredit)
	}
	s.loaded = bytes >= bulkBytes
	s.spinning, s.bulk = false, s.loaded
}

// slept records the duration of a sleep.
func (s *spin) slept(d time.Duration) {
	s.soon++
	if d > shortPollLimit {
		s.soon = 0
	}
}

// often reports whether recent sleeps were all short. One request and its reply on an idle network must not count, because Go's monitor
// thread wakes every 20 µs during a short poll.
func (s *spin) often() bool { return s.soon >= soonEnough }

// again reports whether to keep polling after an empty turn.
func (s *spin) again(now time.Time) bool {
	if s.spinning {
		if now.Sub(s.since) < spinLimit {
			return true
		}
		s.spinning, s.bulk = false, true // do not spin again before the next work
		s.credit = max(s.credit-1, 0)
		return false
	}
	s.empty++
	if s.bulk || s.credit == 0 && s.empty%spinProbe != 0 {
		return false
	}
	s.spinning, s.since = true, now
	return true
}

// yields reports whether to yield the processor before the next poll.
func (s *spin) yields(now time.Time) bool { return !now.Before(s.yield) }

// yielded records the start and end of a yield.
func (s *spin) yielded(from, to time.Time) {
	s.yield = to.Add(yieldEvery)
	if to.Sub(from) > yieldLost {
		s.yield = to.Add(yieldPause)
	}
}
