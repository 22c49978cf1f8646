package addresses

import (
	"context"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/node/addresses/subnetstest"
	"weave.example/weave/ipam"
	"weave.example/weave/peer"
)

// lenders is the allocator of an ephemeral host. Two reachable hosts own half of the range each, and answer after their delays.
type lenders struct {
	subnetstest.Ring
	delays [2]time.Duration
	asking atomic.Int32
}

func (*lenders) Owner(netip.Addr) (self, away bool) { return false, false }

func (*lenders) View() *ipam.View {
	return &ipam.View{Range: span, HasRing: true, Segments: []ipam.SegmentView{
		{Start: span.Addr(), Owner: peer.Name{0}}, {Start: nth(span, 1<<15), Owner: peer.Name{1}},
	}}
}

func (l *lenders) Waiting() []string { return make([]string, l.asking.Load()) }

func (l *lenders) ClaimSpare(ctx context.Context, ownerID string, p netip.Prefix) error {
	l.asking.Add(1)
	defer l.asking.Add(-1)
	part, _ := l.View().SegmentAt(p.Addr())
	select {
	case <-time.After(l.delays[part.Owner[0]]):
		return l.Ring.ClaimSpare(ctx, ownerID, p)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func openBorrower(delays [2]time.Duration) *Subnets {
	ring, _ := subnetstest.Rings()
	s := open(&lenders{Ring: ring, delays: delays})
	s.Ephemeral = true
	return s
}

// A host that has failed, and still counts as reachable, delays only one request. Hosts that are merely slow still lend.
func TestSilentOwner(t *testing.T) {
	const slow = promptTimeout + time.Millisecond
	for name, c := range map[string]struct {
		delays   [2]time.Duration
		requests int
		limit    time.Duration
	}{
		"first has failed":  {[2]time.Duration{time.Hour, 0}, 20, promptTimeout},
		"second has failed": {[2]time.Duration{0, time.Hour}, 20, promptTimeout},
		"both are slow":     {[2]time.Duration{slow, slow}, 1, 2*promptTimeout + slow},
	} {
		for _, subnet := range []string{"172.18.0.0/24", "fd00::/120"} {
			t.Run(name+" in "+subnet, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := openBorrower(c.delays)
					began := time.Now()
					for range c.requests {
						if _, err := s.Offer(t.Context(), netip.MustParsePrefix(subnet), netip.Prefix{}, netip.Addr{}, nil); err != nil {
							t.Fatal(err)
						}
					}
					if took := time.Since(began); took > c.limit {
						t.Errorf("%d requests took %v, want at most %v", c.requests, took, c.limit)
					}
				})
			})
		}
	}
}

// A request that runs out of time says so, and does not pass for one that the daemon's stop has ended.
func TestTakeTimesOut(t *testing.T) {
	for _, subnet := range []string{"172.18.0.0/24", "fd00::/120"} {
		ring, _ := subnetstest.Rings()
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(context.DeadlineExceeded) // as limitWait does
		_, err := open(lateRing{ring}).Offer(ctx, netip.MustParsePrefix(subnet), netip.Prefix{}, netip.Addr{}, nil)
		if err == nil || !strings.HasSuffix(err.Error(), context.DeadlineExceeded.Error()) {
			t.Errorf("in %s the error is %q, want a timeout", subnet, err)
		}
	}
}

// lateRing is an allocator that grants an address although the request has ended.
type lateRing struct{ subnetstest.Ring }

func (r lateRing) ClaimFor(ctx context.Context, ownerID string, p netip.Prefix, assume, container bool) error {
	return r.Ring.ClaimFor(context.WithoutCancel(ctx), ownerID, p, assume, container)
}
