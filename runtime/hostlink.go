package runtime

import (
	"net/netip"
	"strconv"
)

// HostPort is the name of the bridge port of a HostLink, in the segment's namespace.
const HostPort = HostPrefix + "-host"

// A HostLink is the host's own interface in a segment: a veth from the host's namespace to the segment's bridge.
type HostLink struct {
	Segment   uint16
	MAC       MAC
	Addresses []netip.Prefix
	Open      bool // the segment's containers may connect to the host
	Forwards  bool // forwarded ports lead into the segment
}

// Name returns the name of the interface on a host with that bridge, such as weave-n7.
func (l HostLink) Name(bridge string) string { return bridge + "-n" + strconv.Itoa(int(l.Segment)) }

// HostLinkRules returns the rules for the host's interfaces in segments, in order. They must precede the rules that accept packets. The host
// is no router for a segment: only the connections of forwarded ports pass through it.
func HostLinkRules(bridge string, links []HostLink) (rules []Rule) {
	var drops []Rule // last, because a forwarded port may lead from one segment into another
	for _, l := range links {
		name := l.Name(bridge)
		rules = append(
			rules,
			Rule{Place: Forward, Label: "led to " + name, Out: name, DNATed: true, Verdict: Accept},
			Rule{Place: Postrouting, Label: "led to " + name, Out: name, DNATed: true, Verdict: Masquerade},
			Rule{Place: Foreign, Label: "from " + name, In: name, Verdict: Accept},
			Rule{Place: Foreign, Label: "to " + name, Out: name, Verdict: Accept},
		)
		drops = append(
			drops,
			Rule{Place: Forward, Label: "nothing from " + name, In: name, Verdict: Drop},
			Rule{Place: Forward, Label: "nothing to " + name, Out: name, Verdict: Drop},
		)
		if l.Open {
			rules = append(rules, Rule{Place: Forward, Label: "led from " + name, In: name, DNATed: true, Verdict: Accept})
			continue
		}
		rules = append(
			rules,
			Rule{Place: Forward, Label: "answers from " + name, In: name, Established: true, Verdict: Accept},
			Rule{Place: Input, Label: "answers from " + name, In: name, Established: true, Verdict: Accept},
			Rule{Place: Input, Label: "neighbours on " + name, In: name, Reply: ReplyICMPv6, Verdict: Accept},
			Rule{Place: Input, Label: "nothing from " + name, In: name, Verdict: Drop},
		)
	}
	return append(rules, drops...)
}
