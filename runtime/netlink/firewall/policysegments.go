package firewall

import (
	"errors"
	"fmt"
	"time"

	"weave.example/weave/runtime/netlink/nft"
)

// Namespaces share nothing in nftables, so each segment has its own table with the whole policy. Writing thousands of rules takes half a
// second. The segments therefore get a new policy one at a time, and the Firewall serves other callers in between. Until its turn a segment
// is behind: it keeps the policy and the members that it has, as it does without a daemon.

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

// leaveBehind marks the segments as behind. With first it writes those at once in which the earlier daemon has left no table.
func (fw *Firewall) leaveBehind(first bool) (err error) {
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
	if err := s.policy.set(clonePolicy(fw.policy.policy)); err != nil {
		return fmt.Errorf("set policy: %w", err)
	}
	return nil
}
