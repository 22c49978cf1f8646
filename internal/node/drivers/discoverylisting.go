package drivers

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/discovery"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

// HostLabel is the label that names each container's host. It replaces a user's label of that name.
const HostLabel = "weave.peer"

// standing says what is known of a host's containers.
type standing int

const (
	present standing = iota
	away             // they may be dead
	lost             // they are no longer shown
)

// A scene is all that a listing is made of.
type scene struct {
	shown     []string // the names of networks
	networks  networks.List
	subnet    netip.Prefix // of the default network; may be invalid
	endpoints map[members.Key]policy.Endpoint
	standing  func(peer.Name) standing
	nickname  func(peer.Name) string
	began     time.Time // stands in for an unknown start
}

// A network is one of those that are shown.
type network struct {
	*discovery.Network
	segment uint16
	part    netip.Prefix // valid if it is only a part of the default network
}

// A candidate is a container with what decides its health.
type candidate struct {
	*discovery.Container
	key   members.Key
	names []string
}

// listing returns what the socket shows.
func (s scene) listing() *discovery.Listing {
	l := &discovery.Listing{}
	nets := s.shownNetworks()
	for _, n := range nets {
		l.Networks = append(l.Networks, n.Network)
	}
	var all []candidate
	for k, e := range s.endpoints {
		if k.Origin.IsZero() || k.ID == api.HostOwner || s.standing(k.Origin) == lost {
			continue
		}
		if interfaces := s.interfaces(k, e, nets); len(interfaces) > 0 {
			all = s.appendContainers(all, k, e, interfaces)
		}
	}
	relieve(all)
	slices.SortFunc(all, func(a, b candidate) int {
		return cmp.Or(b.Started.Compare(a.Started), strings.Compare(a.ID, b.ID), a.key.Origin.Compare(b.key.Origin))
	})
	taken := make(map[string]bool, len(all))
	for _, c := range all {
		if taken[c.ID] { // a cloned machine has the same containers
			c.ID = derivedID(c.key.Origin, c.key.ID, c.ID)
		}
		taken[c.ID] = true
		l.Containers = append(l.Containers, c.Container)
	}
	return l
}

// derivedID returns an ID like an engine's.
func derivedID(parts ...any) string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendln(nil, parts...)))
}

// shownNetworks returns those of the shown networks that exist.
func (s scene) shownNetworks() (all []network) {
	for _, name := range s.shown {
		switch n := s.networks.Find(name); {
		case name == networks.Default:
			one := &discovery.Network{ID: derivedID(name), Name: name, Created: s.began}
			if s.subnet.IsValid() {
				one.Subnets = []netip.Prefix{s.subnet}
			}
			all = append(all, network{Network: one})
		case n != nil:
			one := network{segment: n.Segment, Network: &discovery.Network{
				ID: n.ID, Name: n.Name, Subnets: n.Prefixes(), Internal: n.Internal, Labels: n.Labels, Created: n.Created,
			}}
			if n.Shared {
				one.part = n.Subnet
			}
			all = append(all, one)
		}
	}
	return all
}

// interfaces returns an endpoint's first addresses in each shown network.
func (s scene) interfaces(k members.Key, e policy.Endpoint, nets []network) (all []discovery.Interface) {
	own := members.Interfaces(k, e, s.networks)
	for _, n := range nets {
		at := slices.IndexFunc(own, func(i api.Interface) bool { return i.Segment == n.segment })
		if at < 0 {
			continue
		}
		i := discovery.Interface{Network: n.Network}
		for _, p := range slices.Backward(own[at].Addresses) {
			shown := &i.IPv4
			if p.Addr().Is6() {
				shown = &i.IPv6
			} else if n.part.IsValid() && !n.part.Contains(p.Addr()) {
				continue
			}
			if n.has(p) || !n.has(*shown) {
				*shown = p
			}
		}
		if i.IPv4.IsValid() || !n.part.IsValid() {
			i.MAC = e.MAC(slices.Index(e.Addrs, cmp.Or(i.IPv4, i.IPv6).Addr()))
			all = append(all, i)
		}
	}
	return all
}

// has reports whether an address is in one of the network's subnets. Users may give a container others.
func (n network) has(p netip.Prefix) bool {
	return slices.ContainsFunc(n.Subnets, func(subnet netip.Prefix) bool { return subnet.Contains(p.Addr()) })
}

// appendContainers appends the containers of an endpoint that may get requests.
func (s scene) appendContainers(all []candidate, k members.Key, e policy.Endpoint, interfaces []discovery.Interface) []candidate {
	owner := policy.Container{Names: e.Names, Labels: e.Labels}
	if len(e.Containers) > 0 {
		owner = e.Containers[0]
	}
	owner.Profile = e.Profile
	owner.Profile.ID = k.ID
	if withheld(owner.Profile.State) {
		return all
	}
	for _, c := range append([]policy.Container{owner}, e.Containers[min(1, len(e.Containers)):]...) {
		if !withheld(c.Profile.State) && c.Labels[filter.UnknownLabel] == "" {
			all = append(all, candidate{s.container(k.Origin, c, interfaces), k, c.Names})
		}
	}
	return all
}

// withheld reports whether a container in a state is not shown.
func withheld(state string) bool {
	return state == "" || state == policy.StateNew || state == policy.StateCopy
}

// container converts a container. One that is away or stopping counts as fit, and has a remark.
func (s scene) container(origin peer.Name, c policy.Container, interfaces []discovery.Interface) *discovery.Container {
	p := c.Profile
	out := &discovery.Container{
		ID: p.ID, Image: p.Image, Labels: make(map[string]string, len(c.Labels)+1), Exposed: runtime.ExposedPorts(p.Ports),
		Started: cmp.Or(p.Started, s.began), Interfaces: interfaces,
	}
	if !runtime.IsEngineID(out.ID) { // a namespace's is unique only on its host
		out.ID = derivedID(origin, p.ID)
	}
	out.Name = out.ID[:12]
	if len(c.Names) > 0 {
		out.Name = c.Names[0]
	}
	maps.Copy(out.Labels, c.Labels)
	out.Labels[HostLabel] = cmp.Or(s.nickname(origin), origin.String())
	switch health := runtime.Health(p.State); health {
	case runtime.Healthy, runtime.Unchecked, runtime.Starting, runtime.Paused:
		out.Health = health
	case runtime.Stopping:
		out.Health = runtime.Unchecked
		out.Remark = p.State
	default:
		out.Health = runtime.Unhealthy
	}
	if s.standing(origin) == away {
		out.Remark = dns.Away
	}
	return out
}
