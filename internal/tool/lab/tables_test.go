package lab

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

// largeStatus returns the status of 200 nodes, whose links fill sets up.
func largeStatus(fill func(from, to int, l *LinkStatus)) *Status {
	s := &Status{Name: "big", Seed: 1}
	for from := 1; from <= 200; from++ {
		n := NodeStatus{Name: fmt.Sprint("n", from), IP: netip.AddrFrom4([4]byte{10, 200, 0, byte(from)}), Paused: from == 7}
		s.Nodes = append(s.Nodes, n)
		for to := 1; to <= 200; to++ {
			l := LinkStatus{From: n.Name, To: fmt.Sprint("n", to), Passed: 1}
			if fill(from, to, &l); from != to {
				s.Links = append(s.Links, l)
			}
		}
	}
	return s
}

func TestLargeStatus(t *testing.T) {
	got := largeStatus(func(from, to int, l *LinkStatus) {
		if l.Delay, l.Cut = 40, (from <= 2) != (to <= 2); l.Cut {
			l.Passed, l.Dropped.Cut = 0, 1
		}
	}).String()
	const want = `Lab big, seed 1

NODE             ADDRESS       PROCESSES  NOTES
n1..n6,n8..n200  10.200.0.1 …  0          -
n7               10.200.0.7    0          paused

FROM      TO        FAULTS           PASSED  DROPPED
n1,n2     n1,n2     delay 40ms       2       -
n3..n200  n3..n200  delay 40ms       39006   -
n1,n2     n3..n200  cut, delay 40ms  0       cut 396
n3..n200  n1,n2     cut, delay 40ms  0       cut 396
`
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}

	got = largeStatus(func(from, to int, l *LinkStatus) { l.Dropped.Loss = uint64(from * to % 211 % 2) }).String()
	if len(got) > 8<<10 || !strings.HasSuffix(got, "more rows, which --json has\n") {
		t.Errorf("scattered losses give %d bytes:\n%.2000s", len(got), got)
	}
}
