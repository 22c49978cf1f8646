package firewall

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// Namespaces share nothing in nftables, so each segment has its own table. It holds the segment's share of the policy (runtime.Policy.Share),
// and is written only if that changes. A segment with a router has the whole policy.
//
// Writing thousands of rules takes half a second. The segments therefore get a new policy one at a time, and the Firewall serves other
// callers in between. Until its turn a segment is behind: it keeps the policy and the members that it has, as it does without a daemon.

// AddPolicySegment makes the firewall of a segment follow this one's policy, and includes it in the counters. After an error the segment
// is added all the same.
func (fw *Firewall) AddPolicySegment(number uint16, s *Firewall) error {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	fw.segments[number] = s
	_ = nft.Remove(s.ns, s.observerTable()) // a daemon that crashed may have left it
	s.unenforced.Store(fw.unenforced.Load())
	if fw.policy.generation == 0 { // what an earlier daemon has left stays until the first SetPolicy
		return nil
	}
	return fw.writeSegment(number)
}

// DropPolicySegment undoes AddPolicySegment. The segment's rules stay.
func (fw *Firewall) DropPolicySegment(number uint16) {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	delete(fw.segments, number)
	delete(fw.behind, number)
}

// Place records where an endpoint is. The tables follow with the next SetPolicy or ChangeMembers.
func (fw *Firewall) Place(id string, p runtime.Presence) {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	for _, number := range fw.census.Put(id, p) {
		fw.moved[number] = true
	}
}

// GiveWholePolicy writes the whole policy in a segment, now and from now on. Ports may then enter it that Place has not announced.
func (fw *Firewall) GiveWholePolicy(number uint16) error {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	fw.census.Put(fmt.Sprint("segment ", number), runtime.Presence{Addrs: []netip.Addr{{}}, Segments: []uint16{number}, Routes: true})
	if s := fw.segments[number]; s == nil || s.whole || fw.policy.policy == nil {
		return nil
	}
	return fw.writeSegment(number)
}

// changeSegments passes changes of members, and those of Place, to the segments that they concern. The mutex must be held.
func (fw *Firewall) changeSegments(list []runtime.PolicyChange) (err error) {
	defer clear(fw.moved)
	for number, s := range fw.segments {
		routed := fw.census.Routed(number)
		appears := func(c runtime.PolicyChange) bool { return fw.census.Has(number, c.Addr) }
		switch {
		case fw.behind[number] || fw.policy.policy == nil:
		case routed && s.whole:
			err = errors.Join(err, s.ChangeMembers(list))
		case fw.moved[0] || fw.moved[number] || slices.ContainsFunc(list, appears):
			err = errors.Join(err, fw.writeSegment(number))
		}
	}
	return err
}

// leaveBehind marks the segments as behind. With first it writes those at once in which the earlier daemon has left no table.
func (fw *Firewall) leaveBehind(first bool) (err error) {
	clear(fw.moved)
	for number, s := range fw.segments {
		fw.behind[number] = true
		if !first {
			continue
		}
		if inherited, _ := s.policy.original(); !inherited {
			err = errors.Join(err, fw.writeSegment(number))
		}
	}
	return err
}

// ContinuePolicy writes the policy in the segments that are behind, and reports whether none is left. It begins none after a deadline.
func (fw *Firewall) ContinuePolicy(deadline time.Time) (done bool, err error) {
	next := func() (wrote bool) {
		fw.mu.Lock()
		defer fw.mu.Unlock()
		done = len(fw.behind) == 0
		if time.Now().After(deadline) {
			return false
		}
		for number := range fw.behind {
			err = errors.Join(err, fw.writeSegment(number))
			return true
		}
		return false
	}
	for next() {
	}
	return done, err
}

// writeSegment gives a segment the present policy. The mutex must be held.
func (fw *Firewall) writeSegment(number uint16) error {
	delete(fw.behind, number)
	s := fw.segments[number]
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.policy.generation == 0 { // each attempt with a feature that the kernel lacks costs a whole write
		s.policy.fallbacks = fw.policy.fallbacks
	}
	p := fw.policy.policy
	s.whole = p == nil || fw.census.Routed(number)
	if s.whole {
		p = clonePolicy(p)
	} else { // a rule stays when its last member leaves, and so does its count
		had := s.policy.counters()
		p = p.Share(func(a netip.Addr) bool { return fw.census.Has(number, a) }, func(rule int) bool { return had[fw.counterNames[rule]] })
	}
	if err := s.policy.update(p); err != nil {
		return fmt.Errorf("set policy: %w", err)
	}
	return nil
}

// counters returns the names of the table's counters.
func (t *policyTable) counters() map[string]bool {
	if t.written != nil {
		return t.written.counters
	}
	names := map[string]bool{}
	seen, _ := nft.Counters(t.fw.ns, t.table()) // without a table there are none
	for name := range seen {
		names[name] = true
	}
	return names
}

// update is like set, but changes only the members if all else is the same.
func (t *policyTable) update(p *runtime.Policy) error {
	if p != nil && t.written != nil {
		if list, ok := t.policy.ChangesTo(p); ok {
			return t.changeMembers(list)
		}
	}
	return t.set(p)
}
