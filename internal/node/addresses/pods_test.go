package addresses

import (
	"context"
	"errors"
	"net/netip"
	"testing"
	"time"
)

// Nothing is allocated before the pods' addresses are known, and none of them afterwards.
func TestAvoidPods(t *testing.T) {
	listed := make(chan struct{})
	l, _ := newStoredLoop(t, func(l *Allocator) {
		l.AvoidPods(func(ctx context.Context, report func([]netip.Addr)) {
			select {
			case <-listed:
				report([]netip.Addr{netip.MustParseAddr("10.32.0.2"), netip.MustParseAddr("10.32.0.1")})
			case <-ctx.Done():
			}
		}, true)
	})
	brief, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if got, err := l.Allocate(brief, "early", netip.Prefix{}); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("before the list: %v, %v", got, err)
	}
	close(listed)
	if got, err := l.Allocate(t.Context(), "new", netip.Prefix{}); err != nil || got.String() != "10.32.0.3/12" {
		t.Errorf("after the list: %v, %v", got, err)
	}
}
