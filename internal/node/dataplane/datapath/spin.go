package datapath

import "time"

const (
	// A turn that moves bulkBytes indicates bulk traffic. Throughput then matters more than latency, and spinning only wastes time.
	bulkBytes = 4096
	// shortPollLimit is the longest sleep that bypasses Go's scheduler. It exceeds the kernel's tick: for an earlier timeout, each sleep
	// would program the processor's timer twice, which is slow in a virtual machine.
	shortPollLimit = 20 * time.Millisecond
	// After soonEnough waits of at most shortWait, the worker spins and uses short polls.
	soonEnough = 8
	shortWait  = 2 * time.Millisecond

	// spinWorth is the polling time that a frame earns if it finds the worker spinning. On a virtual machine, waking a thread on an idle
	// processor takes between a third of that and twice as long.
	spinWorth = 100 * time.Microsecond
	// A sleep earns one part in spinIncome of its length.
	spinIncome = 128
	// The worker saves up to spinSavings, and spends at most one part in spinShare on one wait.
	spinSavings = 16 * time.Millisecond
	spinShare   = 8
	// pollTime is the most that one poll costs. If it takes longer, another task has had the processor.
	pollTime = 10 * time.Microsecond

	// A yield that lasts longer than yieldLost suspends spinning for minPause. The pause quadruples up to maxPause if less than spinProof
	// was spent polling since the last one, as happens beside a busy task. A stall by the hypervisor causes only the shortest pause.
	yieldLost = 1500 * time.Microsecond
	spinProof = 16 * time.Millisecond
	minPause  = 2 * time.Millisecond
	maxPause  = time.Second
)

// spin decides whether an idle worker busy-polls or sleeps.
//
// Spinning makes a quick exchange of small frames several times faster. Sleeping makes it so slow that a short spin would never see a
// reply, so the exchange would stay slow. The worker therefore has a budget: it spends at most spinWorth per frame on average, but may save
// up to outlast a slow start or a stall. If replies stay slow, the budget runs out and the worker sleeps.
//
// A spinning worker calls sched_yield(2) between polls, because the application that sends the next frame may be waiting for its processor.
// Since Linux 6.18 a yield can cost a whole time slice of several milliseconds, so the worker sleeps beside a busy task. Spinning there would
// also use up its share of the processor, and the scheduler would no longer let it preempt that task.
type spin struct {
	loaded bool // the last non-empty turn moved at least bulkBytes
	soon   int  // short waits, less the length of long ones in units of shortWait

	budget time.Duration
	left   time.Duration // the part of the budget for this wait
	polled time.Time     // time of the last poll; zero unless spinning

	pause  time.Duration // length of the last pause
	resume time.Time     // its end
	spun   time.Duration // time spent polling since
}

// worked records a turn that moved bytes.
func (s *spin) worked(bytes int) {
	if s.spinning() {
		s.earn(spinWorth)
		s.slept(0)
	}
	s.loaded, s.polled, s.left = bytes >= bulkBytes, time.Time{}, s.budget/spinShare
	if s.loaded || !s.often() || s.left < spinWorth {
		s.left = 0
	}
}

// slept records the duration of a sleep.
func (s *spin) slept(d time.Duration) {
	s.earn(d / spinIncome)
	if d <= shortWait {
		s.soon = min(s.soon+1, 2*soonEnough)
	} else {
		s.soon -= int(min(d/shortWait, time.Duration(s.soon)))
	}
}

func (s *spin) earn(d time.Duration) { s.budget = min(s.budget+d, spinSavings) }

// often reports whether recent waits were short. One request and its reply on an idle network must not count, because Go's monitor thread
// wakes every 20 µs during a short poll.
func (s *spin) often() bool { return s.soon >= soonEnough }

// spinning reports whether the worker has yielded since its last turn.
func (s *spin) spinning() bool { return !s.polled.IsZero() }

// wanted reports whether the worker would spin now.
func (s *spin) wanted(now time.Time) bool { return s.left > 0 && !now.Before(s.resume) }

// again reports whether to yield and poll again.
func (s *spin) again(now time.Time) bool {
	if s.spinning() {
		cost := min(now.Sub(s.polled), pollTime)
		s.budget, s.left, s.spun = s.budget-cost, s.left-cost, s.spun+cost
	}
	if s.polled = now; !s.wanted(now) {
		s.polled, s.left = time.Time{}, 0
	}
	return s.left > 0
}

// yielded records the start and end of a yield.
func (s *spin) yielded(from, to time.Time) {
	if to.Sub(from) <= yieldLost {
		return
	}
	if s.spun > spinProof {
		s.pause = 0
	}
	s.pause = min(max(4*s.pause, minPause), maxPause)
	s.resume, s.spun = to.Add(s.pause), 0
}
