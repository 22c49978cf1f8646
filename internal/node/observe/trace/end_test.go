package trace

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"weave.example/weave/internal/node/observe/trace/diagnosis"
	"weave.example/weave/peer"
)

// The Tracer has no ports and no turns, so a valid request ends at the limit.
func TestOpenRefuses(t *testing.T) {
	tracer := &Tracer{opens: rate.NewLimiter(0, 0)}
	tcp := diagnosis.Service{Protocol: diagnosis.TCP, Port: 80}
	for _, c := range []struct {
		other   string
		service diagnosis.Service
		want    string
	}{
		{"10.32.0.2", tcp, "too many traces"},
		{"", tcp, "cannot trace"},
		{"127.0.0.1", tcp, "cannot trace"},
		{"224.0.0.1", tcp, "cannot trace"},
		{"fd00::2", tcp, "cannot trace"},
		{"10.32.0.2", diagnosis.Service{Protocol: diagnosis.TCP}, "invalid"},
		{"10.32.0.2", diagnosis.Service{Protocol: 47, Port: 1}, "invalid"},
	} {
		other, _ := netip.ParseAddr(c.other)
		r := openRequest{Source: true, Own: netip.MustParseAddr("10.32.0.1"), Other: other, Service: c.service}
		if _, err := tracer.open(t.Context(), r); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s %s: got %v, want %q", c.other, c.service, err, c.want)
		}
	}
}

func TestEndBelongsToItsCaller(t *testing.T) {
	id := endID{peer.Name{1}, 7}
	tracer := &Tracer{ends: map[endID]pending{id: {&end{}, time.NewTimer(time.Hour)}}}
	if _, err := tracer.finish(t.Context(), id.token); err == nil {
		t.Error("another caller has finished the end")
	}
	if tracer.take(id) == nil || tracer.take(id) != nil {
		t.Error("the end cannot be taken exactly once")
	}
}
