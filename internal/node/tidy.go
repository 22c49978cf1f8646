package node

import (
	"context"
	"os"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
	"time"

	"weave.example/weave/internal/node/part"
	"weave.example/weave/internal/util/resident"
	"weave.example/weave/internal/util/ticker"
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

	// gcPercent is the default of GOGC. Most of the live heap is data plane buffers, which produce no garbage and are free to scan. Go's
	// default of 100 would touch as much memory again before a collection. The collector never starts by itself below 1 MB of garbage.
	gcPercent = 15
)

func openTidy(_ context.Context, p *part.Part) error {
	p.Loop(part.Answer, "release memory", tidy) // not earlier: with gcPercent, collections would take a quarter of the start
	return nil
}

// tidy returns memory to the system after bursts of allocation, such as a join, a partition or a status request. The data plane produces no
// garbage, so the collector might otherwise not run for hours.
func tidy(ctx context.Context) error {
	if os.Getenv("GOGC") == "" {
		defer debug.SetGCPercent(debug.SetGCPercent(gcPercent))
	}
	var (
		sample       = []runtimemetrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
		seen, tidied uint64 // total bytes allocated at the last check and at the last release
		waited       time.Duration
		burst        bool // there was a burst since the last release
		once         bool // a second release is pending
	)
	for range ticker.Every(ctx, tidyInterval) {
		runtimemetrics.Read(sample)
		now := sample[0].Value.Uint64()
		since := now - seen
		seen, burst, waited = now, burst || since > tidyBurst, waited+tidyInterval
		over, again := burst && since < tidyQuiet, once && waited >= tidyAgain
		if over || again || waited >= tidyAtLatest && now-tidied > tidyGarbage {
			tidied, waited, burst, once = now, 0, false, !again
			resident.GiveBack()
		}
	}
	return nil
}
