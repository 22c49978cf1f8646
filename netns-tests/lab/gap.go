package lab

import (
	"fmt"
	"net"
	"sync"
	"time"
)

// gapEvery is the interval between the echo requests of Gap, and thus its resolution.
const gapEvery = 5 * time.Millisecond

// Gap pings an IPv4 address 200 times a second while disturb runs, and returns the longest time without a reply. It begins with the first
// reply, and ends when replies have come steadily for calm. It fails if either takes longer than limit.
func (n *NS) Gap(addr string, calm, limit time.Duration, disturb func() error) (time.Duration, error) {
	dst := &net.IPAddr{IP: net.ParseIP(addr)}
	var conn *net.IPConn
	if err := n.Do(func() (err error) { conn, err = net.ListenIP("ip4:icmp", nil); return err }); err != nil {
		return 0, fmt.Errorf("ping %s: %w", addr, err)
	}
	var both sync.WaitGroup
	var seen replies
	done := make(chan struct{})
	defer func() {
		close(done)
		conn.Close()
		both.Wait()
	}()
	both.Go(func() {
		for request, tick := echoRequest(8, 56), time.Tick(gapEvery); ; {
			select {
			case <-done:
				return
			case <-tick:
				_, _ = conn.WriteTo(request, dst) // a failure shows as a gap
			}
		}
	})
	both.Go(func() {
		for buf := make([]byte, 1500); ; {
			size, from, err := conn.ReadFromIP(buf)
			if err != nil {
				return
			}
			if size > 0 && buf[0] == 0 && from.IP.Equal(dst.IP) {
				seen.add(time.Now())
			}
		}
	})
	if err := Eventually(limit, func() error { return seen.steady(time.Time{}, 0) }); err != nil {
		return 0, fmt.Errorf("ping %s, before: %w", addr, err)
	}
	if err := disturb(); err != nil {
		return 0, err
	}
	ended := time.Now()
	if err := Eventually(limit, func() error { return seen.steady(ended, calm) }); err != nil {
		return 0, fmt.Errorf("ping %s, afterwards: %w", addr, err)
	}
	seen.mu.Lock()
	defer seen.mu.Unlock()
	return seen.longest, nil
}

// replies tracks the gaps between replies.
type replies struct {
	mu      sync.Mutex
	last    time.Time
	resumed time.Time // when the longest gap ended
	longest time.Duration
}

func (r *replies) add(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if gap := now.Sub(r.last); !r.last.IsZero() && gap > r.longest {
		r.longest, r.resumed = gap, now
	}
	r.last = now
}

// steady returns an error unless a reply has come at least calm after both since and the longest gap.
func (r *replies) steady(since time.Time, calm time.Duration) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.last.IsZero() || r.last.Sub(since) < calm || r.last.Sub(r.resumed) < calm {
		return fmt.Errorf("no steady replies; the last came at %s", r.last.Format(time.StampMilli))
	}
	return nil
}
