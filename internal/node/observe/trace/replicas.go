package trace

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/observe/trace/diagnosis"
)

const (
	maxReplicas      = 32 // that one trace follows
	parallelReplicas = 8  // their ends fit into openBurst, even if all are on one host
)

// pair is the two ends of one connection.
type pair struct{ from, to diagnosis.End }

// identity returns what the ends of one container, host or client have in common.
func identity(e diagnosis.End) [2]string { return [2]string{e.Peer, cmp.Or(e.ID, e.Name)} }

// byHolder groups ends by their identity.
func byHolder(ends []diagnosis.End) (groups [][]diagnosis.End) {
	at := map[[2]string]int{}
	for _, e := range ends {
		id := identity(e)
		if _, known := at[id]; !known {
			at[id], groups = len(groups), append(groups, nil)
		}
		groups[at[id]] = append(groups[at[id]], e)
	}
	return groups
}

// replicas returns a pair for each holder of destinations that the source's programs may connect to, sorted by address. If there is
// none, it returns the closest pair. leftOut describes the other holders, but of a name only those in the source's networks.
func replicas(f diagnosis.Facts, sources, destinations []diagnosis.End) (pairs []pair, leftOut []string) {
	var best pair
	if best.from, best.to = closest(sources, destinations); f.Naming == diagnosis.Literal {
		return []pair{best}, nil
	}
	answered := func(e diagnosis.End) bool {
		return f.Lookup != nil && slices.Contains(f.Lookup.Addresses, e.Address.Addr())
	}
	measured := slices.ContainsFunc(destinations, answered)
	var unused []pair
	for _, ends := range byHolder(destinations) {
		used := !measured && (f.Naming != diagnosis.Registered || unfit(ends[0]) == "") // as the name server would answer
		if slices.ContainsFunc(ends, answered) {
			used, ends = true, slices.DeleteFunc(ends, func(e diagnosis.End) bool { return !answered(e) })
		}
		switch from, to := closest(sources, ends); {
		case identity(from) == identity(to):
			leftOut = append(leftOut, to.Name+" (the source itself)")
		case f.Naming == diagnosis.Selected && from.Segment != to.Segment && best.from.Segment == best.to.Segment:
			leftOut = append(leftOut, omitted(to.Name, to.Host, "in another network"))
		case !answered(to) && (from.Segment != to.Segment || to.Address.Addr().BitLen() != best.to.Address.Addr().BitLen()):
		case used:
			pairs = append(pairs, pair{from, to})
		default:
			unused = append(unused, pair{from, to})
		}
	}
	if pairs == nil {
		pairs, unused = unused, nil
	}
	if pairs == nil {
		return []pair{best}, nil
	}
	for _, p := range unused {
		leftOut = append(leftOut, omitted(p.to.Name, p.to.Host, cmp.Or(unfit(p.to), "not in the answer")))
	}
	slices.SortStableFunc(pairs, func(a, b pair) int { return a.to.Address.Addr().Compare(b.to.Address.Addr()) })
	return pairs, leftOut
}

// omitted describes a replica that is not traced.
func omitted(name, host, reason string) string {
	return fmt.Sprintf("%s (%s)", strings.TrimSuffix(name+" on "+host, " on "), reason)
}

// lostReplicas describes the containers that text named on hosts which are down.
func lostReplicas(s api.Survey, text string) (leftOut []string) {
	s.Hosts = slices.Clone(s.Hosts)
	for i, h := range s.Hosts {
		s.Hosts[i].Containers = slices.Concat(h.Containers, h.LastContainers)
	}
	d := directory.FromSurvey(s)
	for _, e := range d.Containers(d.Parse(text)) {
		if e.Down {
			leftOut = append(leftOut, omitted(e.Name, e.Host(), "away"))
		}
	}
	return leftOut
}

// unfit returns the state for which the name server omits an end, or "".
func unfit(e diagnosis.End) string {
	if e.HostDown {
		return "away"
	}
	return e.Health
}

// closest returns the pair of ends that is likeliest to work. It prefers IPv4, two containers to one, and the networks of one project.
func closest(sources, destinations []diagnosis.End) (from, to diagnosis.End) {
	var best []bool
	for _, s := range sources {
		for _, d := range destinations {
			if d.Network == "" { // no host has said where d is, so it is taken to be in the smallest subnet that has its address
				if nearer(sources, s, d) {
					continue
				}
				if s.Address.Contains(d.Address.Addr()) {
					d.Segment = s.Segment
				}
			}
			s := s
			if s.Network == "" && d.Address.Contains(s.Address.Addr()) { // the same for s
				s.Segment, s.Address = d.Segment, netip.PrefixFrom(s.Address.Addr(), d.Address.Bits())
			}
			a, b := s.Address.Addr(), d.Address.Addr()
			faults := []bool{identity(s) == identity(d), a.BitLen() != b.BitLen(), s.Segment != d.Segment, !s.Address.Contains(b), projectOf(s) != projectOf(d), !a.Is4()}
			if best == nil || fewer(faults, best) {
				from, to, best = s, d, faults
			}
		}
	}
	if from.Address.Addr().BitLen() != to.Address.Addr().BitLen() && to.Address.IsValid() {
		from.Address = netip.Prefix{}
	}
	return from, to
}

// projectOf returns the project of an end's network, which Compose calls PROJECT_NAME.
func projectOf(e diagnosis.End) string {
	return e.Network[:max(strings.LastIndexByte(e.Network, '_'), 0)]
}

// nearer reports whether another source has d in its subnet, and s has it only in a larger one or not at all.
func nearer(sources []diagnosis.End, s, d diagnosis.End) bool {
	a := d.Address.Addr()
	return slices.ContainsFunc(sources, func(o diagnosis.End) bool {
		return o.Address.Contains(a) && (!s.Address.Contains(a) || o.Address.Bits() > s.Address.Bits())
	})
}

// fewer reports whether b has the first fault in which a and b differ.
func fewer(a, b []bool) bool {
	for i := range a {
		if a[i] != b[i] {
			return b[i]
		}
	}
	return false
}
