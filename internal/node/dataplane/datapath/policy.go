package datapath

import (
	"hash/maphash"
	"time"

	"weave.example/weave/stack"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/tally"
)

// Permits reports whether the policy allows a frame of size bytes, and counts a drop if not. It needs only the headers.
func (dp *Dataplane) Permits(segment stack.SegmentID, frame []byte, size int) bool {
	if t := dp.traffic.Load(); t != nil {
		filter.Observe(t, filter.Stamp(dp.Stamp()), uint16(segment), frame, size)
	}
	f := dp.Policy.Load()
	if f == nil || f.Judge(filter.Stamp(dp.Stamp()), uint16(segment), frame, size) {
		return true
	}
	dp.Counters.Add(dropPolicy, 1)
	return false
}

// CountTraffic starts or stops counting the frames that pass Permits.
func (dp *Dataplane) CountTraffic(on bool) {
	if !on {
		dp.traffic.Store(nil)
	} else if dp.traffic.Load() == nil {
		dp.traffic.Store(tally.New(maphash.MakeSeed()))
	}
}

// Tally returns the denials and the counted traffic since the last call. It never fails, and must not be called concurrently.
func (dp *Dataplane) Tally() ([]tally.Count, error) {
	now := uint32(time.Since(dp.Started) / time.Second)
	return append(dp.traffic.Load().Read(now), dp.Denials.Load().Read(now)...), nil
}
