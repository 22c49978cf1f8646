package runtime

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// DefaultMTU is the default MTU of containers' interfaces, in bytes. It is Weave Net's: 1460, the smallest common underlay, less VXLAN and
// ESP.
const DefaultMTU = 1376

// MAC is an Ethernet address; zero means any.
type MAC [6]byte

// MaxFrame is the length of the longest frame that an interface accepts, in bytes.
const MaxFrame = 65535 + 14

// IsZero reports whether no address is given.
func (m MAC) IsZero() bool { return m == MAC{} }

// String returns the address in colon-separated hex.
func (m MAC) String() string { return net.HardwareAddr(m[:]).String() }

// Attachment is the desired state of one interface in a namespace. Without Addresses, the interface is removed.
type Attachment struct {
	ID             string // the caller's container or endpoint ID, for messages
	Target         Target
	MAC            MAC            // zero keeps the current address, or lets the kernel choose
	Addresses      []netip.Prefix // host bits set: 10.2.1.5/24
	MulticastRoute bool           // route 224.0.0.0/4 through the interface
	Service        bool           `json:"-"` // route the service addresses through the interface
	MTU            int            // bytes; 0 is DefaultMTU
	Guarded        bool           `json:"-"`          // it may use only its own MAC address and addresses
	Allowed        []netip.Prefix `json:",omitempty"` // further addresses that its guard lets pass; see LabelAllow
	Cached         bool           `json:"-"`          // its busy flows may skip the bridge
	Intercepted    bool           `json:",omitempty"` // weave gets the namespace's DNS queries first
	QueryRoute     bool           `json:",omitempty"` // also those for servers to which the namespace has no route
	Alone          bool           `json:",omitempty"` // the namespace has no other network
	Segment        uint16         `json:",omitempty"` // 0 is the default network; a namespace may be in several
	Beside         []netip.Prefix `json:"-"`          // IPv6 addresses that were added automatically to IPv4 ones
	Sites          []Site         `json:"-"`          // gets routes to these, see SitesFor
	PortMTU        int            `json:"-"`          // a larger MTU for the port, because a bridge follows its smallest port
	NoHairpin      bool           `json:",omitempty"` // the bridge sends no frame back out of its ingress port
}

// Name returns the interface's name in the namespace.
func (a Attachment) Name() string { return cmp.Or(a.Target.Link, InnerOf(a.Segment)) }

// FitMTU returns the interface's MTU in a network with the given MTU.
func (a Attachment) FitMTU(network int) int {
	if a.MTU == 0 {
		return network
	}
	return min(a.MTU, network)
}

// MTUWarnings returns a warning if the attachment asks for a larger MTU than the network has. In an engine's network, an MTU up to
// Ethernet's is meant for the outlet.
func (a Attachment) MTUWarnings(network int) []string {
	const ethernet = 1500
	byEngine := a.Target.Link != "" || a.Target.Port != ""
	if a.MTU <= network || byEngine && a.MTU <= ethernet {
		return nil
	}
	return []string{fmt.Sprintf("the MTU %d has no effect, because the network carries %d bytes: see --mtu of 'weave launch'", a.MTU, network)}
}

// ToDeprecate returns the addresses that programs should choose last (RFC 6724, sections 5 and 6): the automatic IPv6 addresses in beside.
// A client that tries only IPv6 would otherwise miss a service that listens only on IPv4. It returns none if the user asked for another
// IPv6 address, which would become the source of all packets.
func ToDeprecate(addresses, beside []netip.Prefix) []netip.Prefix {
	for _, p := range addresses {
		if p.Addr().Is6() && !slices.Contains(beside, p) {
			return nil
		}
	}
	return beside
}

// Port is the host-side end of an attachment's veth.
type Port struct {
	Present bool
	Up      bool
	Master  string // its bridge, or ""
	Hairpin bool
	MTU     int
	Cut     bool // it is isolated, or learning or flooding is off
}

// Seen is the actual state of an interface in a namespace and of its port.
type Seen struct {
	Present        bool   // there is an interface whose peer is Port
	Interface      string // its name; "" if it is the attachment's Name
	Up             bool
	MAC            MAC
	MTU            int
	Addresses      []netip.Prefix // without link-local ones
	Deprecated     []netip.Prefix // those of Addresses that programs choose last
	MulticastRoute bool
	Service        bool   // there is a route to service addresses
	Sites          []Site // those that weave has added routes to
	Filter         Filter // exists independently of the interface
	QueryRoute     bool   // exists independently of the interface
	Port           Port
}

// Bridge is the host's bridge, wanted or seen.
type Bridge struct {
	Present bool // seen only
	Up      bool // seen only
	Name    string
	MAC     MAC
	MTU     int
}

// Uplink is the port of the bridge that leads to other hosts.
type Uplink struct {
	Present bool   // seen only
	Up      bool   // seen only
	Name    string // "" if no uplink is wanted
	Master  string // seen only
	Loose   bool   // seen only: it is a bridge port and not isolated
	MTU     int    // wanted: 0 keeps the current MTU
}

// Want is the desired state of a host.
type Want struct {
	Bridge      Bridge
	Uplink      Uplink
	Attachments []Attachment
}

// State is the actual state of a host. A namespace without an entry counts as empty.
type State struct {
	Bridge Bridge
	Uplink Uplink
	Seen   map[Identity]Seen
}

// Add returns a copy of addresses with the missing elements of more appended.
func Add(addresses, more []netip.Prefix) []netip.Prefix {
	out := slices.Clone(addresses)
	for _, p := range more {
		if !slices.Contains(out, p) {
			out = append(out, p)
		}
	}
	return out
}

// Remove returns a copy of addresses without the elements of less.
func Remove(addresses, less []netip.Prefix) []netip.Prefix {
	return slices.DeleteFunc(slices.Clone(addresses), func(p netip.Prefix) bool { return slices.Contains(less, p) })
}

// Filter says which IPv4 multicast a container accepts on its interface. With On it accepts only packets from Sources, IGMP, and packets
// without a source address (DHCP). Sources are masked, sorted and distinct, or nil.
type Filter struct {
	On      bool
	Sources []netip.Prefix
}

const noSources = "none"

// FilterFor returns the filter that restricts multicast to the subnets of these addresses.
func FilterFor(addresses []netip.Prefix) Filter {
	f := Filter{On: true}
	for _, a := range addresses {
		if a.Addr().Is4() {
			f.Sources = append(f.Sources, a.Masked())
		}
	}
	slices.SortFunc(f.Sources, netip.Prefix.Compare)
	f.Sources = slices.Compact(f.Sources)
	return f
}

// String returns the filter as FilterMulticast steps hold it: "off", "none", or the sources separated by commas.
func (f Filter) String() string {
	if !f.On {
		return off
	}
	if len(f.Sources) == 0 {
		return noSources
	}
	return strings.Join(texts(f.Sources), ",")
}

// texts formats each element of a list.
func texts[T fmt.Stringer](list []T) (out []string) {
	for _, v := range list {
		out = append(out, v.String())
	}
	return out
}

// ParseFilter parses the result of Filter.String.
func ParseFilter(text string) (Filter, error) {
	switch text {
	case off:
		return Filter{}, nil
	case noSources:
		return Filter{On: true}, nil
	}
	var sources []netip.Prefix
	for s := range strings.SplitSeq(text, ",") {
		p, err := netip.ParsePrefix(s)
		if err != nil || !p.Addr().Is4() {
			return Filter{}, fmt.Errorf("parse filter: %q is not an IPv4 prefix", s)
		}
		sources = append(sources, p)
	}
	return FilterFor(sources), nil
}

// Unrouted reports whether some addresses have IPv4 subnets, and none of those has a route.
func Unrouted(addresses []netip.Prefix, routed func(subnet netip.Prefix) bool) bool {
	subnets := slices.DeleteFunc(slices.Clone(addresses), func(p netip.Prefix) bool { return !p.Addr().Is4() || p.IsSingleIP() })
	return len(subnets) > 0 && !slices.ContainsFunc(subnets, func(p netip.Prefix) bool { return routed(p.Masked()) })
}
