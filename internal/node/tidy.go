package node

import (
	"context"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
	"time"

	"weave.example/weave/internal/resident"
	"weave.example/weave/internal/ticker"
)

const (
	tidyInterval = 2 * time.Second
	// Thresholds in allocated bytes. An interval with more than tidyBurst starts a burst, and one with less than tidyQuiet ends it. Memory
	// is released after a burst, or after tidyAtLatest if more than tidyGarbage has accumulated. An idle daemon allocates less in a minute;
	// collecting that would cost more than all its other work.
	tidyBurst    = 128 << 10
	tidyQuiet    = 64 << 10
	tidyGarbage  = 512 << 10
	tidyAtLatest = 10 * time.Second
	tidyAgain    = 20 * time.Second // until a second release, for the work and code pages that follow a burst

	// gcPercent is the GOGC setting. Most of the live heap is data plane buffers, which produce no garbage and are free to scan. Go's
	// default of 100 would touch as much memory again before a collection. The collector never starts by itself below 1 MB of garbage.
	gcPercent = 15
)

// tidy returns memory to the system after bursts of allocation, such as a join, a partition or a status request. The data plane produces no
// garbage, so the collector might otherwise not run for hours.
func tidy(ctx context.Context) error {
	t := tidier{sample: []runtimemetrics.Sample{{Name: "/gc/heap/allocs:bytes"}}}
	defer debug.SetGCPercent(debug.SetGCPercent(gcPercent))
	for range ticker.Every(ctx, tidyInterval) {
		t.check()
	}
	return nil
}

// tidier holds the state of tidy between intervals.
type tidier struct {
	sample       []runtimemetrics.Sample
	seen, tidied uint64 // total bytes allocated at the last check and at the last release
	waited       time.Duration
	burst        bool // there was a burst since the last release
	once         bool // a second release is pending
}

func (t *tidier) check() {
	runtimemetrics.Read(t.sample)
	now := t.sample[0].Value.Uint64()
	t.waited += tidyInterval
	since := now - t.seen
	t.seen, t.burst = now, t.burst || since > tidyBurst
	over, garbage := t.burst && since < tidyQuiet, now-t.tidied
	again := t.once && t.waited >= tidyAgain
	if !over && !again && !(t.waited >= tidyAtLatest && garbage > tidyGarbage) {
		return
	}
	t.tidied, t.waited, t.burst, t.once = now, 0, false, !again
	resident.GiveBack()
}
