package control

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestUnanswered(t *testing.T) {
	const long, short = 11_000, 2_000 // milliseconds
	for what, c := range map[string]struct {
		info unix.TCPInfo
		want bool
	}{
		"data is dropped":            {unix.TCPInfo{Last_ack_recv: long, Last_data_recv: long, Retransmits: 5}, true},
		"probes are dropped":         {unix.TCPInfo{Last_ack_recv: long, Last_data_recv: long, Probes: 7}, true},
		"a lossy link":               {unix.TCPInfo{Last_ack_recv: short, Last_data_recv: long, Retransmits: 3}, false},
		"data arrives":               {unix.TCPInfo{Last_ack_recv: long, Last_data_recv: short, Retransmits: 3}, false},
		"the peer does not read":     {unix.TCPInfo{Last_ack_recv: long, Last_data_recv: long, Probes: 1}, false},
		"the kernel has no counters": {unix.TCPInfo{}, false},
	} {
		if got := unanswered(&c.info, 10*time.Second); got != c.want {
			t.Errorf("%s: %v", what, got)
		}
	}
}
