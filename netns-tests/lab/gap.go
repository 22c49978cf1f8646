package lab

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"time"
)

// gapEvery is the interval between the requests of Gap and NameGap, and thus their resolution.
const gapEvery = 5 * time.Millisecond

// Gap pings an IPv4 address 200 times a second while disturb runs, and returns the longest time without a reply. It begins with the first
// reply, and ends when replies have come steadily for calm. It fails if either takes longer than limit.
func (n *NS) Gap(addr string, calm, limit time.Duration, disturb func() error) (time.Duration, error) {
	dst := &net.IPAddr{IP: net.ParseIP(addr)}
	return n.gap(probe{"ping " + addr, "ip4:icmp", dst, echoRequest(8, 56), func(b []byte) bool { return len(b) > 0 && b[0] == 0 }}, calm, limit, disturb)
}

// NameGap is like Gap, but asks the name server at an IPv4 address for a name. Only replies with an answer count.
func (n *NS) NameGap(server, name string, calm, limit time.Duration, disturb func() error) (time.Duration, error) {
	query := []byte{0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0} // RFC 1035, section 4.1: one question, with recursion
	for label := range strings.SplitSeq(name, ".") {
		query = append(append(query, byte(len(label))), label...)
	}
	query = append(query, 0, 0, 1, 0, 1) // type A, class IN
	answers := func(b []byte) bool { return len(b) > len(query) && b[7] > 0 }
	return n.gap(probe{"look up " + name, "udp4", &net.UDPAddr{IP: net.ParseIP(server), Port: 53}, query, answers}, calm, limit, disturb)
}

// probe is a request that gap repeats.
type probe struct {
	title   string
	network string // for net.ListenPacket
	to      net.Addr
	request []byte
	counts  func(reply []byte) bool
}

func (n *NS) gap(p probe, calm, limit time.Duration, disturb func() error) (time.Duration, error) {
	var conn net.PacketConn
	if err := n.Do(func() (err error) { conn, err = net.ListenPacket(p.network, ""); return err }); err != nil {
		return 0, fmt.Errorf("%s: %w", p.title, err)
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
		for tick := time.Tick(gapEvery); ; {
			select {
			case <-done:
				return
			case <-tick:
				_, _ = conn.WriteTo(p.request, p.to) // a failure shows as a gap
			}
		}
	})
	both.Go(func() {
		for buf := make([]byte, 1500); ; {
			size, from, err := conn.ReadFrom(buf)
			if err != nil {
				return
			}
			if from.String() == p.to.String() && p.counts(buf[:size]) {
				seen.add(time.Now())
			}
		}
	})
	if err := Eventually(limit, func() error { return seen.steady(time.Time{}, 0) }); err != nil {
		return 0, fmt.Errorf("%s, before: %w", p.title, err)
	}
	if err := disturb(); err != nil {
		return 0, err
	}
	ended := time.Now()
	if err := Eventually(limit, func() error { return seen.steady(ended, calm) }); err != nil {
		return 0, fmt.Errorf("%s, afterwards: %w", p.title, err)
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
