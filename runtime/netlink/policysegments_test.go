package netlink

import (
	"net/netip"
	"testing"
	"time"

	"weave.example/weave/runtime"
)

// setPolicy puts a policy in force on a host and in all of its segments.
func setPolicy(t *testing.T, h *Host, p *runtime.Policy) {
	t.Helper()
	must(t, h.SetPolicy(p))
	finishPolicy(t, h)
}

func finishPolicy(t *testing.T, h *Host) {
	t.Helper()
	if done, err := h.ContinuePolicy(time.Now().Add(time.Minute)); !done || err != nil {
		t.Fatalf("the segments have the policy: %v, %v; want all to have it", done, err)
	}
}

// A daemon's first policy is written at once in a segment that has no table. Another segment keeps its table until its turn, and then gets
// the members that have changed meanwhile.
func TestSegmentsBehind(t *testing.T) {
	hostPath := newNamespace(t)
	dir := t.TempDir()
	h := segmentedHost(t, hostPath, dir)
	segment(t, h, 1)
	setPolicy(t, h, samplePolicy())
	h.CloseSegment(1)
	h.Close()

	h = segmentedHost(t, hostPath, dir)
	inherited := segment(t, h, 1)
	bare := segment(t, h, 2)
	segment(t, h, 3)
	has := func(when string, s *Host, want int) {
		t.Helper()
		if n := elements(t, s, "weave-policy", "members4") + elements(t, s, "weave-policy", "members6"); n != want {
			t.Errorf("%s: segment %d has %d members, want %d", when, s.segment, n, want)
		}
	}
	must(t, h.SetPolicy(samplePolicy()))
	has("at the start", bare, 3)
	must(t, h.ChangeMembers([]runtime.PolicyChange{{Side: 1, Addr: netip.MustParseAddr("10.1.1.1"), Added: true}}))
	has("after a change", bare, 4)
	has("before its turn", inherited, 3)
	if done, err := h.ContinuePolicy(time.Time{}); done || err != nil {
		t.Errorf("all segments have the policy: %v, %v; want one to be behind", done, err)
	}
	finishPolicy(t, h)
	has("after its turn", inherited, 4)

	must(t, h.SetPolicy(allowAll()))
	must(t, h.RemoveSegment(3))
	finishPolicy(t, h)
	has("under the next policy", inherited, 0)
	has("under the next policy", bare, 0)
}
