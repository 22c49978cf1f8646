package podpolicies

import (
	"context"
	"net/netip"
	"time"
)

// reportPause is the minimum time between two reports. Each costs a pass over all pods.
const reportPause = time.Second

// FollowAddresses reports the addresses of all pods once they are known and again after changes, until ctx ends.
func (l *Loop) FollowAddresses(ctx context.Context, report func([]netip.Addr)) {
	for ctx.Err() == nil {
		l.mu.Lock()
		known, list, progress := l.listed[pods], l.core.InUse(), l.progress
		l.mu.Unlock()
		if known {
			report(list)
			select {
			case <-ctx.Done():
			case <-time.After(reportPause):
			}
		}
		select {
		case <-ctx.Done():
		case <-progress:
		}
	}
}
