package netlink

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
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

// router returns an endpoint that may send from any address.
func router(segments ...uint16) runtime.Presence {
	return runtime.Presence{Addrs: addrs("10.9.9.9"), Segments: segments, Routes: true}
}

// A segment's table has the members that can appear there and their rules, and is not written for a change elsewhere. A rule outlasts its
// members, even over a restart, so that its count stays.
func TestSegmentShares(t *testing.T) {
	hostPath := newNamespace(t)
	dir := t.TempDir()
	h := segmentedHost(t, hostPath, dir)
	one := segment(t, h, 1)
	two := segment(t, h, 2)
	place := func(addr string, segments ...uint16) {
		t.Helper()
		h.Place(addr, runtime.Presence{Addrs: addrs(addr)[:min(len(segments), 1)], Segments: segments})
		must(t, h.ChangeMembers(nil))
	}
	sets := func(s *Host) []string { // each write of rules renames some
		t.Helper()
		seen, err := nft.Inspect(s.ns.NS, nft.Table{Family: nft.FamilyBridge, Name: "weave-policy"})
		must(t, err)
		return seen.Sets
	}
	has := func(when string, s *Host, members int, rules ...string) {
		t.Helper()
		counts, err := s.PolicyCounts()
		must(t, err)
		texts := slices.DeleteFunc(slices.Sorted(maps.Keys(counts)), func(text string) bool { return !strings.Contains(text, " ") })
		if n := elements(t, s, "weave-policy", "members4") + elements(t, s, "weave-policy", "members6"); n != members || !slices.Equal(texts, rules) {
			t.Errorf("%s: segment %d has %d members and the rules %q, want %d and %q", when, s.segment, n, texts, members, rules)
		}
	}
	all := []string{"allow a", "allow c", "deny b"}
	place("10.2.1.2", 1)
	setPolicy(t, h, samplePolicy())
	has("with one side", one, 0)
	place("10.2.1.1", 1)
	has("with both sides", one, 2, all...)
	has("without endpoints", two, 0)

	before := sets(two)
	next := samplePolicy()
	next.Rules[0].Ports = nil
	setPolicy(t, h, next)
	if now := sets(two); !slices.Equal(now, before) {
		t.Errorf("an edit that cannot match has turned the sets %q into %q", before, now)
	}
	place("10.2.1.1", 1, 2)
	has("after an endpoint has joined", two, 1, all...)
	place("10.2.1.1")
	has("after it has gone", two, 0, all...)
	h.Place("router", router(2))
	place("10.2.1.2", 1)
	has("with a router", two, 3, all...)
	h.Place("router", runtime.Presence{})
	place("10.2.1.2", 1)
	has("after the router has gone", two, 0, all...)

	h.CloseSegment(1)
	h.CloseSegment(2)
	h.Close()
	h = segmentedHost(t, hostPath, dir)
	two = segment(t, h, 2)
	setPolicy(t, h, samplePolicy())
	has("after a restart", two, 0, all...)
	moved := segment(t, h, 3)
	must(t, h.GiveWholePolicy(3))
	has("before ports move in", moved, 3, all...)
}

// A daemon's first policy is written at once in a segment that has no table. Another segment keeps its table until its turn, and then gets
// the members that have changed meanwhile.
func TestSegmentsBehind(t *testing.T) {
	hostPath := newNamespace(t)
	dir := t.TempDir()
	h := segmentedHost(t, hostPath, dir)
	segment(t, h, 1)
	h.Place("router", router(1))
	setPolicy(t, h, samplePolicy())
	h.CloseSegment(1)
	h.Close()

	h = segmentedHost(t, hostPath, dir)
	inherited := segment(t, h, 1)
	bare := segment(t, h, 2)
	segment(t, h, 3)
	h.Place("router", router(1, 2, 3))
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
