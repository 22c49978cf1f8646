package runtime

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
)

var multicast = netip.MustParsePrefix("224.0.0.0/4")

// Multicast returns the prefix of all IPv4 multicast, which a container's multicast route covers.
func Multicast() netip.Prefix { return multicast }

const (
	on  = "on"
	off = "off"
)

func onOff(b bool) string {
	if b {
		return on
	}
	return off
}

// Diff returns the steps from seen to want: for the bridge, the uplink, and then each attachment in order. It touches nothing that want
// does not name.
func Diff(want Want, seen State) []Step {
	steps := bridgeSteps(want.Bridge, seen.Bridge)
	steps = append(steps, uplinkSteps(want.Uplink, want.Bridge.Name, seen.Uplink)...)
	for _, a := range want.Attachments {
		steps = append(steps, Plan(a, want.Bridge.Name, seen.Seen[a.Target.ID])...)
	}
	return steps
}

// HostSide is like Diff, but returns only the steps in the host's namespace. It assumes that the containers' ends are as wanted. It skips
// attachments whose port is missing, see Gone.
func HostSide(want Want, seen State) []Step {
	inside := State{Bridge: seen.Bridge, Uplink: seen.Uplink, Seen: map[Identity]Seen{}}
	var there []Attachment
	for _, a := range want.Attachments {
		port := seen.Seen[a.Target.ID].Port
		if !port.Present {
			continue
		}
		a.MTU = max(port.MTU, want.Bridge.MTU) // an interface may have a larger MTU than the network has now
		inside.Seen[a.Target.ID] = Seen{Present: true, Up: true, MAC: a.MAC, MTU: a.MTU, Addresses: a.Addresses, MulticastRoute: a.MulticastRoute, Port: port}
		there = append(there, a)
	}
	want.Attachments = there
	return slices.DeleteFunc(Diff(want, inside), func(s Step) bool { return !s.Namespace.IsZero() })
}

// Gone returns the attachments whose port is missing.
func Gone(want []Attachment, seen State) []Attachment {
	return slices.DeleteFunc(slices.Clone(want), func(a Attachment) bool { return seen.Seen[a.Target.ID].Port.Present })
}

// Plan returns the steps that take one namespace from seen to want, on the named bridge. want.Target must be resolved. Only the default
// network has a multicast filter, because other segments have a single subnet.
func Plan(want Attachment, bridge string, seen Seen) []Step {
	want.MTU = cmp.Or(want.MTU, DefaultMTU)
	p := plan{ns: want.Target.ID, host: want.Target.HostPort(), inside: want.Name(), bridge: bridge, want: want, seen: seen}
	if seen.Present && seen.Interface != "" {
		p.inside = seen.Interface
	}
	if len(want.Addresses) == 0 {
		p.remove()
		return p.steps
	}
	if !seen.Present {
		p.create()
	}
	p.port()
	p.inner()
	return p.steps
}

// plan collects the steps of a Plan. seen is updated where later steps depend on earlier ones.
type plan struct {
	ns     Identity
	host   string // the port's name
	inside string // the interface's name in ns
	bridge string
	want   Attachment
	seen   Seen
	steps  []Step
}

func (p *plan) add(s Step) { p.steps = append(p.steps, s) }

// set adds a step that sets a value, unless the value is unchanged.
func (p *plan) set(op Op, ns Identity, link, was, value string) {
	if was != value {
		p.add(Step{Op: op, Namespace: ns, Link: link, Was: was, Value: value})
	}
}

// setMTU adds the steps that set an MTU. If that brings IPv6 back, they set the interface's sysctls again.
func (p *plan) setMTU(ns Identity, link string, was, mtu int, sysctls [][2]string) {
	p.set(SetMTU, ns, link, strconv.Itoa(was), strconv.Itoa(mtu))
	if RegainsIPv6(was, mtu) {
		p.steps = append(p.steps, tuning(ns, link, sysctls)...)
	}
}

// RegainsIPv6 reports whether a change of an interface's MTU brings IPv6 back. Below MinIPv6MTU the kernel drops the interface's IPv6
// addresses, routes and sysctls.
func RegainsIPv6(was, mtu int) bool { return was < MinIPv6MTU && mtu >= MinIPv6MTU }

// create adds the steps that create the veth. An existing host end without its inner end is deleted first. It belongs to an earlier
// namespace with the same inode, or its inner end has been renamed.
func (p *plan) create() {
	if p.seen.Port.Present {
		p.add(Step{Op: DeleteVeth, Namespace: p.ns, Link: p.host, Peer: p.inside, MTU: p.seen.Port.MTU})
	}
	p.add(Step{Op: CreateVeth, Namespace: p.ns, Link: p.host, Peer: p.inside, MAC: p.want.MAC, MTU: p.want.MTU})
	p.seen = Seen{
		Present: true, MAC: p.want.MAC, MTU: p.want.MTU, Filter: p.seen.Filter, QueryRoute: p.seen.QueryRoute, Port: Port{Present: true, MTU: p.want.MTU},
	}
	p.steps = append(p.steps, PortTuning(p.host)...)
	p.steps = append(p.steps, tuning(p.ns, p.inside, innerTuning)...)
}

// portTuning holds the sysctls of a bridge port, which needs no addresses and must not send packets of its own.
var portTuning = [][2]string{{"net/ipv6/conf/%/disable_ipv6", "1"}}

// linkTuning holds the sysctls of the bridge and of a container's interface. Both ignore router advertisements (CVE-2020-13597), and find
// an address that has moved to another host within seconds.
var linkTuning = [][2]string{
	{"net/ipv6/conf/%/accept_ra", "0"},
	{"net/ipv4/neigh/%/base_reachable_time_ms", "5000"},
	{"net/ipv4/neigh/%/delay_first_probe_time", "2"},
	{"net/ipv4/neigh/%/ucast_solicit", "1"},
}

// InnerTuning returns the steps that set the sysctls of a container's interface that Plan has not created, such as a TAP.
func InnerTuning(ns Identity, link string) []Step { return tuning(ns, link, innerTuning) }

// innerTuning holds all sysctls of a container's interface. With the last one, removing an address keeps the others of its subnet.
var innerTuning = slices.Concat(linkTuning, [][2]string{
	{"net/ipv6/neigh/%/base_reachable_time_ms", "5000"},
	{"net/ipv6/neigh/%/delay_first_probe_time", "2"},
	{"net/ipv6/neigh/%/ucast_solicit", "1"},
	{"net/ipv4/conf/%/promote_secondaries", "1"},
})

// tuning returns the steps that set sysctls of an interface.
func tuning(ns Identity, link string, sysctls [][2]string) (steps []Step) {
	for _, s := range sysctls {
		steps = append(steps, Step{Op: Tune, Namespace: ns, Link: link, Key: s[0], Value: s[1]})
	}
	return steps
}

// BridgeTuning returns the steps that set the sysctls of a bridge.
func BridgeTuning(name string) []Step { return tuning(Identity{}, name, linkTuning) }

// PortTuning returns the steps that set the sysctls of a bridge port.
func PortTuning(name string) []Step { return tuning(Identity{}, name, portTuning) }

// port adds the steps for the host's end.
func (p *plan) port() {
	s, host := p.seen.Port, Identity{}
	p.setMTU(host, p.host, s.MTU, max(p.want.MTU, p.want.PortMTU), portTuning)
	if s.Master != p.bridge {
		p.set(SetHairpin, host, p.host, onOff(s.Hairpin), off) // the flag is lost with the old bridge, and an undo must restore it
		s.Hairpin, s.Cut = false, false
		p.add(Step{Op: JoinBridge, Link: p.host, Was: s.Master, Value: p.bridge})
	}
	if s.Cut {
		p.add(Step{Op: OpenPort, Link: p.host})
	}
	p.set(SetHairpin, host, p.host, onOff(s.Hairpin), onOff(!p.want.NoHairpin))
	p.set(SetUp, host, p.host, onOff(s.Up), on)
}

// inner adds the steps for the container's end. The filter comes first, so that no foreign multicast slips in. The addresses come before
// the interface goes up, so that it sends nothing while half configured. They are announced last.
func (p *plan) inner() {
	w, s := p.want, p.seen
	if !w.MAC.IsZero() {
		p.set(SetMAC, p.ns, p.inside, s.MAC.String(), w.MAC.String())
	}
	p.setMTU(p.ns, p.inside, s.MTU, w.MTU, innerTuning)
	if w.Segment == 0 {
		p.set(FilterMulticast, p.ns, p.inside, s.Filter.String(), FilterFor(w.Addresses).String())
	}
	extra, missing := Remove(s.Addresses, w.Addresses), Remove(w.Addresses, s.Addresses)
	for _, a := range extra {
		p.add(Step{Op: RemoveAddress, Namespace: p.ns, Link: p.inside, Prefix: a, Value: valueIn(s.Deprecated, a)})
	}
	if slices.ContainsFunc(missing, func(a netip.Prefix) bool { return a.Addr().Is6() }) {
		p.add(Step{Op: Tune, Namespace: p.ns, Link: p.inside, Key: "net/ipv6/conf/%/disable_ipv6", Value: "0"})
	}
	p.addresses(missing)
	p.set(SetUp, p.ns, p.inside, onOff(s.Up), on)
	if w.Service && !s.Service {
		p.add(Step{Op: AddRoute, Namespace: p.ns, Link: p.inside, Prefix: serviceRange})
	}
	p.set(RouteQueries, p.ns, p.inside, onOff(s.QueryRoute), onOff(w.QueryRoute))
	p.steps = append(p.steps, PlanSites(p.ns, p.inside, SitesFor(w.Addresses, w.Sites), s.Sites)...)
	switch { // this route must be the last, because the wait shim waits for it
	case w.MulticastRoute && !s.MulticastRoute:
		p.add(Step{Op: AddRoute, Namespace: p.ns, Link: p.inside, Prefix: multicast})
	case !w.MulticastRoute && s.MulticastRoute:
		p.add(Step{Op: RemoveRoute, Namespace: p.ns, Link: p.inside, Prefix: multicast})
	}
	if !s.Up || s.Port.Master != p.bridge || (!w.MAC.IsZero() && s.MAC != w.MAC) {
		missing = w.Addresses // the neighbours' caches may be empty or outdated
	}
	for _, a := range missing {
		p.add(Step{Op: Announce, Namespace: p.ns, Link: p.inside, Prefix: a})
	}
}

// addresses adds the missing addresses and updates which ones are deprecated.
func (p *plan) addresses(missing []netip.Prefix) {
	last := ToDeprecate(p.want.Addresses, p.want.Beside)
	if slices.ContainsFunc(last, func(a netip.Prefix) bool { return !slices.Contains(p.seen.Deprecated, a) }) {
		// Otherwise the kernel would prefer a source address of another interface that is not deprecated.
		p.add(Step{Op: Tune, Namespace: p.ns, Link: p.inside, Key: "net/ipv6/conf/%/use_oif_addrs_only", Value: "1"})
	}
	for _, a := range missing {
		p.add(Step{Op: AddAddress, Namespace: p.ns, Link: p.inside, Prefix: a, Value: valueIn(last, a)})
	}
	for _, a := range p.want.Beside { // other addresses keep the state that the user gave them
		was, is := !slices.Contains(p.seen.Deprecated, a), !slices.Contains(last, a)
		if was != is && slices.Contains(p.seen.Addresses, a) && slices.Contains(p.want.Addresses, a) {
			p.add(Step{Op: SetPreferred, Namespace: p.ns, Link: p.inside, Prefix: a, Was: onOff(was), Value: onOff(is)})
		}
	}
}

// valueIn returns the Value for a step that adds or removes an address.
func valueIn(deprecated []netip.Prefix, a netip.Prefix) string {
	if slices.Contains(deprecated, a) {
		return Deprecated
	}
	return ""
}

// remove takes the interface apart in steps that can each be undone. The filter is removed last.
func (p *plan) remove() {
	s := p.seen
	p.set(RouteQueries, p.ns, p.inside, onOff(s.QueryRoute), off)
	if s.Present {
		if s.MulticastRoute {
			p.add(Step{Op: RemoveRoute, Namespace: p.ns, Link: p.inside, Prefix: multicast})
		}
		p.steps = append(p.steps, PlanSites(p.ns, p.inside, nil, s.Sites)...)
		// The addresses go first. The kernel drops IPv6 addresses when the interface goes down, and an undo could not restore them.
		for _, a := range slices.Backward(s.Addresses) {
			p.add(Step{Op: RemoveAddress, Namespace: p.ns, Link: p.inside, Prefix: a, Value: valueIn(s.Deprecated, a)})
		}
		p.set(SetUp, p.ns, p.inside, onOff(s.Up), off)
	}
	if s.Port.Present {
		p.removePort()
	}
	if p.want.Segment == 0 {
		p.set(FilterMulticast, p.ns, p.inside, s.Filter.String(), Filter{}.String())
	}
}

// removePort takes the host end off the bridge and deletes the veth.
func (p *plan) removePort() {
	s, host := p.seen, Identity{}
	p.set(SetUp, host, p.host, onOff(s.Port.Up), off)
	if s.Port.Master != "" {
		p.set(SetHairpin, host, p.host, onOff(s.Port.Hairpin), off)
		p.set(JoinBridge, host, p.host, s.Port.Master, "")
	}
	if s.Present {
		p.set(SetMTU, host, p.host, strconv.Itoa(s.Port.MTU), strconv.Itoa(s.MTU))
	}
	p.add(Step{Op: DeleteVeth, Namespace: p.ns, Link: p.host, Peer: p.inside, MAC: s.MAC, MTU: s.MTU})
}

func bridgeSteps(want, seen Bridge) []Step {
	if want.Name == "" {
		return nil
	}
	p := plan{}
	want.MTU = cmp.Or(want.MTU, DefaultMTU)
	if !seen.Present {
		p.add(Step{Op: CreateBridge, Link: want.Name, MAC: want.MAC, MTU: want.MTU})
		seen.MAC, seen.MTU, seen.Up = want.MAC, want.MTU, false
	}
	if !want.MAC.IsZero() {
		p.set(SetMAC, Identity{}, want.Name, seen.MAC.String(), want.MAC.String())
	}
	p.set(SetMTU, Identity{}, want.Name, strconv.Itoa(seen.MTU), strconv.Itoa(want.MTU))
	p.set(SetUp, Identity{}, want.Name, onOff(seen.Up), on)
	if len(p.steps) == 0 {
		return nil
	}
	// The bridge is new or just adopted. Its sysctls are set before it goes up, so that it never accepts a router advertisement.
	last := len(p.steps) - 1
	if p.steps[last].Op != SetUp {
		last++
	}
	return slices.Insert(p.steps, last, BridgeTuning(want.Name)...)
}

// uplinkSteps returns the steps that join the uplink to the bridge. The owner of the TAP's descriptor has created it.
func uplinkSteps(want Uplink, bridge string, seen Uplink) []Step {
	if want.Name == "" || !seen.Present {
		return nil
	}
	p := plan{}
	if seen.Master != bridge {
		p.steps = PortTuning(want.Name)
	}
	if want.MTU != 0 {
		p.setMTU(Identity{}, want.Name, seen.MTU, want.MTU, portTuning)
	}
	if seen.Master != bridge {
		// The port must be isolated before it forwards, or frames would loop between it and the kernel path.
		p.set(SetUp, Identity{}, want.Name, onOff(seen.Up), off)
		p.set(JoinBridge, Identity{}, want.Name, seen.Master, bridge)
		p.add(Step{Op: Isolate, Link: want.Name})
		seen.Up = false
	} else if seen.Loose {
		p.add(Step{Op: Isolate, Link: want.Name})
	}
	p.set(SetUp, Identity{}, want.Name, onOff(seen.Up), on)
	return p.steps
}
