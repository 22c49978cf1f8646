package policies

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/stack/policy"
)

// end is one end of a connection that a user asks about.
type end struct {
	addr   netip.Addr
	holder endKey       // zero: no known endpoint has the address
	link   *policy.Link // nil: it is not known
}

// ends returns one end for each address of an endpoint.
func (l *Loop) ends(k endKey) []end {
	e := l.known[k]
	var out []end
	for i, a := range e.Addrs {
		one := end{addr: a, holder: k}
		switch {
		case i < len(e.Links):
			one.link = &e.Links[i]
		case k.id == l.HostIdent: // hosts are on the common Ethernet; with no prefix, every subnet counts as theirs
			one.link = &policy.Link{}
		}
		out = append(out, one)
	}
	return out
}

// find returns the ends that a user means by an address, a name or an id.
func (l *Loop) find(text string) ([]end, error) {
	if a, err := netip.ParseAddr(text); err == nil {
		return l.findAddress(a.Unmap().WithZone("")), nil
	}
	var found []endKey
	for k, e := range l.known {
		if k.id == text || slices.Contains(e.Names, text) || len(text) >= 12 && strings.HasPrefix(k.id, text) {
			found = append(found, k)
		}
	}
	switch len(found) {
	case 0:
		return nil, api.BadRequest(fmt.Sprintf("there is no container %q on this network: give its name or an address", text))
	case 1:
		return l.ends(found[0]), nil
	}
	return nil, api.BadRequest(fmt.Sprintf("%d containers are called %q: give an address", len(found), text))
}

// findAddress returns the ends that have an address. Each segment may have one.
func (l *Loop) findAddress(a netip.Addr) []end {
	var out []end
	for k, e := range l.known {
		if i := slices.Index(e.Addrs, a); i >= 0 {
			out = append(out, l.ends(k)[i])
		}
	}
	if len(out) == 0 {
		return []end{{addr: a}}
	}
	return out
}

// distance is what lies between two ends, whatever the policy says.
type distance int

const (
	direct distance = iota // or not known
	routed                 // different subnets of one segment
	apart                  // different segments
)

func distanceOf(a, b end) distance {
	if a.link == nil || b.link == nil {
		return direct
	}
	switch {
	case a.link.Segment != b.link.Segment:
		return apart
	case !netip.PrefixFrom(a.addr, int(a.link.Bits)).Contains(b.addr) || !netip.PrefixFrom(b.addr, int(b.link.Bits)).Contains(a.addr):
		return routed
	}
	return direct
}

// pair chooses the two ends of one family that are closest. It prefers IPv4.
func pair(from, to []end) (a, b end, ok bool) {
	for _, x := range from {
		for _, y := range to {
			if x.addr.Is4() != y.addr.Is4() {
				continue
			}
			if !ok || cmp.Or(cmp.Compare(distanceOf(x, y), distanceOf(a, b)), cmp.Compare(x.addr.BitLen(), a.addr.BitLen())) < 0 {
				a, b, ok = x, y, true
			}
		}
	}
	return a, b, ok
}

// describe names an end for a verdict.
func (l *Loop) describe(e end) api.PolicyEnd {
	out := api.PolicyEnd{Address: e.addr.String()}
	if known, ok := l.known[e.holder]; ok {
		out.Peer, out.Name = l.called(e.holder.origin), e.holder.id
		if len(known.Names) > 0 {
			out.Name = known.Names[0]
		}
	}
	return out
}
