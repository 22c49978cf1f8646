package policy

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
)

// Interface returns an endpoint that has only the addresses of one interface.
func Interface(segment uint16, linkLocal netip.Addr, addresses []netip.Prefix) (e Endpoint) {
	for _, p := range addresses {
		e.Addrs = append(e.Addrs, p.Addr())
		e.Links = append(e.Links, Link{Segment: segment, Bits: uint8(p.Bits()), MAC: macOf(linkLocal)})
		e.LinkLocal = []netip.Addr{linkLocal}
	}
	return e
}

// MAC returns the MAC address of the interface with Addrs[i], or zero if it is unknown. The link-local address of an endpoint that has
// just one reveals it even without links.
func (e *Endpoint) MAC(i int) (mac [6]byte) {
	if len(e.LinkLocal) == 1 {
		return macOf(e.LinkLocal[0])
	}
	if i < len(e.Links) {
		return e.Links[i].MAC
	}
	return mac
}

// macOf returns the MAC address from which a link-local address is derived (RFC 4291, appendix A), or zero.
func macOf(linkLocal netip.Addr) [6]byte {
	b := linkLocal.As16()
	if b[11] != 0xff || b[12] != 0xfe {
		return [6]byte{}
	}
	return [6]byte{b[8] ^ 2, b[9], b[10], b[13], b[14], b[15]}
}

// With returns e with the names, labels, containers and addresses that only other has. It has no links if one is missing, or an address is
// in two segments. It keeps e's profile, but is StateNew if other is.
func (e Endpoint) With(other Endpoint) Endpoint {
	out := Endpoint{ID: e.ID, Names: slices.Clone(e.Names), Labels: map[string]string{}, Containers: slices.Clone(e.Containers)}
	out.Profile = e.Profile
	if other.Profile.State == StateNew {
		out.Profile.State = StateNew
	}
	for _, c := range other.Containers {
		if !slices.ContainsFunc(out.Containers, c.matchesLike) {
			out.Containers = append(out.Containers, c)
		}
	}
	for _, n := range other.Names {
		if !slices.Contains(out.Names, n) {
			out.Names = append(out.Names, n)
		}
	}
	links, certain := map[netip.Addr]Link{}, true
	for _, one := range []*Endpoint{&other, &e} {
		maps.Copy(out.Labels, one.Labels)
		for i, a := range one.Addrs {
			var link Link
			if certain = certain && i < len(one.Links); certain {
				had, twice := links[a]
				link, certain = one.Links[i], !twice || had.Segment == one.Links[i].Segment
			}
			links[a] = link
		}
	}
	out.Addrs = slices.SortedFunc(maps.Keys(links), netip.Addr.Compare)
	out.LinkLocal = slices.Compact(slices.SortedFunc(slices.Values(slices.Concat(e.LinkLocal, other.LinkLocal)), netip.Addr.Compare))
	out.Allowed = slices.Compact(slices.SortedFunc(slices.Values(slices.Concat(e.Allowed, other.Allowed)), netip.Prefix.Compare))
	for i := 0; certain && i < len(out.Addrs); i++ {
		out.Links = append(out.Links, links[out.Addrs[i]])
	}
	return out
}

// Fits reports whether a message has room for all of the endpoint's names and labels.
func (e *Endpoint) Fits() bool {
	return len(e.Names) <= MaxNames && len(e.Labels) <= MaxLabels && e.fields() <= maxFields && e.bytes() <= MaxBytes
}

// Trimmed truncates an endpoint to the limits of a message. It prefers the labels with some keys. If its containers must go, so do the other
// labels on which they disagree.
func (e Endpoint) Trimmed(keys ...string) Endpoint {
	if !e.Fits() {
		e.Labels = maps.Clone(e.Labels)
		maps.DeleteFunc(e.Labels, func(k, v string) bool {
			return !slices.Contains(keys, k) && slices.ContainsFunc(e.Containers, func(c Container) bool {
				own, has := c.Labels[k]
				return has && own != v
			})
		})
		e.Containers = nil
	}
	e.Containers = slices.Clone(e.Containers)
	for i, c := range e.Containers {
		one := Endpoint{Names: c.Names, Labels: c.Labels}
		e.Containers[i].Names, e.Containers[i].Labels = one.within(maxFields, maxFields, MaxBytes, nil)
		e.Containers[i].Profile = c.Profile.trimmed()
	}
	e.Profile = e.Profile.trimmed()
	e.Addrs, e.Links, e.LinkLocal = atMost(e.Addrs, MaxAddrs), atMost(e.Links, MaxAddrs), atMost(e.LinkLocal, MaxAddrs)
	e.Allowed = atMost(e.Allowed, 2*MaxAllowed) // the present and the next
	e.Names, e.Labels = e.within(MaxNames, MaxLabels, MaxBytes, keys)
	return e
}

// within returns the first names, and as many labels as there is room for, as valid UTF-8. It begins with the labels that have some keys.
func (e *Endpoint) within(maxNames, maxLabels, room int, keys []string) (names []string, labels map[string]string) {
	room, labels = room-len(e.ID), map[string]string{}
	keep := func(k string) {
		v, has := e.Labels[k]
		k, v = strings.ToValidUTF8(k, "?"), strings.ToValidUTF8(v, "?")
		if _, kept := labels[k]; has && !kept && len(k)+len(v) <= room && len(labels) < maxLabels {
			labels[k], room = v, room-len(k)-len(v)
		}
	}
	for _, k := range keys {
		keep(k)
	}
	for _, n := range atMost(e.Names, maxNames) {
		if len(n) > room {
			break
		}
		names, room = append(names, strings.ToValidUTF8(n, "?")), room-len(n)
	}
	for _, k := range slices.Sorted(maps.Keys(e.Labels)) {
		keep(k)
	}
	return names, labels
}

func atMost[T any](list []T, n int) []T { return list[:min(len(list), n)] }

func same(a, b Endpoint) bool {
	return a.ID == b.ID && slices.Equal(a.Names, b.Names) && maps.Equal(a.Labels, b.Labels) && slices.Equal(a.Addrs, b.Addrs) &&
		slices.Equal(a.Links, b.Links) && slices.Equal(a.LinkLocal, b.LinkLocal) && slices.Equal(a.Allowed, b.Allowed) &&
		slices.EqualFunc(a.Containers, b.Containers, Container.equal) && a.Profile.equal(b.Profile) && a.Guarded == b.Guarded
}

func (c Container) equal(other Container) bool {
	return c.matchesLike(other) && c.Profile.equal(other.Profile)
}

// matchesLike reports whether no policy can tell two containers apart.
func (c Container) matchesLike(other Container) bool {
	return slices.Equal(c.Names, other.Names) && maps.Equal(c.Labels, other.Labels) && c.Pod == other.Pod
}

// fields returns how many fields of a message the endpoint's containers take.
func (e *Endpoint) fields() int {
	count := 0
	for _, c := range e.Containers {
		count += 1 + len(c.Names) + 2*len(c.Labels)
	}
	return count
}

// bytes returns the total length of the ID, names, labels and containers.
func (e *Endpoint) bytes() int {
	size := len(e.ID)
	for _, n := range e.Names {
		size += len(n)
	}
	for k, v := range e.Labels {
		size += len(k) + len(v)
	}
	for _, c := range e.Containers {
		size += (&Endpoint{Names: c.Names, Labels: c.Labels}).bytes() + c.Profile.bytes()
	}
	return size
}
