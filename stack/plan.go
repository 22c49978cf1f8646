package stack

import (
	"fmt"
	"iter"
	"slices"
)

// PortSet is an immutable, unordered set of ports. It separates local from remote ports, because the caller writes to a TAP for one kind
// and encrypts for the other. Callers must not modify the slices. A nil set is empty.
type PortSet struct {
	local, remote []Port
}

// Local returns the local ports.
func (s *PortSet) Local() []Port {
	if s == nil {
		return nil
	}
	return s.local
}

// Remote returns the ports that lead to peers.
func (s *PortSet) Remote() []Port {
	if s == nil {
		return nil
	}
	return s.remote
}

// Len returns the number of ports.
func (s *PortSet) Len() int {
	if s == nil {
		return 0
	}
	return len(s.local) + len(s.remote)
}

// All iterates over the local ports, then the remote ones.
func (s *PortSet) All() iter.Seq[Port] {
	return func(yield func(Port) bool) {
		for _, p := range s.Local() {
			if !yield(p) {
				return
			}
		}
		for _, p := range s.Remote() {
			if !yield(p) {
				return
			}
		}
	}
}

// Contains reports whether p is in the set.
func (s *PortSet) Contains(p Port) bool {
	return slices.Contains(s.Local(), p) || slices.Contains(s.Remote(), p)
}

// outlet precomputes a set of egress ports for every possible ingress port, so that Decide only has to select one. The local ports are
// stored twice in a row. "All but the i-th" is then a subslice, and n sets need the memory of two.
//
//	locals a b c d a b c d
//	           └─from c─┘     = d a b
type outlet struct {
	locals []Port    // sorted; the first half of the doubled row
	inward PortSet   // for a remote ingress port: the local ports
	whole  PortSet   // for a local ingress port outside the set: all ports
	others []PortSet // for ingress port locals[i]: all other ports
}

// newOutlet builds an outlet from sorted ports. It retains remotes, which the caller must not modify afterwards.
func newOutlet(locals, remotes []Port) *outlet {
	n := len(locals)
	row := slices.Concat(locals, locals)
	o := &outlet{
		locals: row[:n:n],
		inward: PortSet{local: row[:n:n]},
		whole:  PortSet{local: row[:n:n], remote: remotes},
		others: make([]PortSet, n),
	}
	for i := range o.others {
		o.others[i] = PortSet{local: row[i+1 : i+n : i+n], remote: remotes}
	}
	return o
}

// from returns the egress ports for a frame that arrived on port in.
func (o *outlet) from(in Port, kind PortKind) *PortSet {
	if kind == Remote {
		return &o.inward
	}
	if i, found := slices.BinarySearch(o.locals, in); found {
		return &o.others[i]
	}
	return &o.whole
}

// plan is everything that Decide reads except the MAC table. It is immutable.
type plan struct {
	kinds    []PortKind    // by port; 0 if there is no such port
	bypassed map[Port]bool // see Switch.Bypass
	flood    *outlet
	groups   *outlet  // flood without the bypassed ports
	nearby   *outlet  // the local ports only
	peers    *outlet  // groups without the local ports
	meters   []*meter // by port; nil or absent where there is no limit
	segments map[segmentKey]*segment
}

// segment is the multicast state of one VLAN and address family.
type segment struct {
	until   Stamp                 // groups is valid before this time
	groups  map[groupAddr]*outlet // groups with members; others are flooded
	reports *outlet               // egress for reports; nil if no router is known, and they are flooded
}

func (p *plan) kind(port Port) PortKind {
	if int(port) >= len(p.kinds) {
		return 0
	}
	return p.kinds[port]
}

// newPlan builds a plan for these ports, without multicast state.
func newPlan(kinds []PortKind, bypassed map[Port]bool) *plan {
	var locals, remotes, rest []Port
	for i, k := range kinds {
		switch k {
		case Local:
			locals = append(locals, Port(i))
		case Remote:
			remotes = append(remotes, Port(i))
			if !bypassed[Port(i)] {
				rest = append(rest, Port(i))
			}
		}
	}
	return &plan{
		kinds: kinds, bypassed: bypassed, flood: newOutlet(locals, remotes), groups: newOutlet(locals, rest), nearby: newOutlet(locals, nil),
		peers: newOutlet(nil, rest), segments: map[segmentKey]*segment{},
	}
}

// pick returns an outlet of the ports that receive multicast and satisfy keep.
func (p *plan) pick(keep func(Port, PortKind) bool) *outlet {
	var locals, remotes []Port
	for _, port := range p.flood.locals {
		if keep(port, Local) {
			locals = append(locals, port)
		}
	}
	for _, port := range p.groups.whole.remote {
		if keep(port, Remote) {
			remotes = append(remotes, port)
		}
	}
	return newOutlet(locals, remotes)
}

// check verifies the plan's invariants.
func (p *plan) check() error {
	for port := range p.bypassed {
		if p.kind(port) != Remote || p.groups.whole.Contains(port) {
			return fmt.Errorf("plan: port %d of kind %v is bypassed, and gets groups: %v", port, p.kind(port), p.groups.whole.Contains(port))
		}
	}
	for key, seg := range p.segments {
		for group, o := range seg.groups {
			for port := range o.whole.All() {
				if p.kind(port) == 0 || p.bypassed[port] {
					return fmt.Errorf("plan: segment %v group %v names port %d, which is gone or bypassed", key, group, port)
				}
			}
		}
	}
	return nil
}
