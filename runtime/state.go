package runtime

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
)

// DefaultMTU is the MTU in bytes of containers' interfaces where nothing else is said. It is what Weave Net's users
// have: 1460 (the smallest common underlay) less VXLAN and ESP.
const DefaultMTU = 1376

// MAC is an Ethernet address; zero means any.
type MAC [6]byte

// MaxFrame is the longest frame that an interface takes, bytes.
const MaxFrame = 65535 + 14

// IsZero reports whether no address is given.
func (m MAC) IsZero() bool { return m == MAC{} }

// String is the address in colon-separated hex.
func (m MAC) String() string { return net.HardwareAddr(m[:]).String() }

// Attachment is what is wanted in one namespace. Without Addresses nothing is wanted there: the interface goes.
type Attachment struct {
	ID             string // container or endpoint, as the caller knows it; for people and logs
	Target         Target
	MAC            MAC            // zero: whatever it has, or the kernel chooses
	Addresses      []netip.Prefix // host bits set: 10.2.1.5/24
	MulticastRoute bool           // 224.0.0.0/4 through the interface
	Service        bool           `json:"-"` // service addresses have a route through the interface
	MTU            int            // bytes; 0 is DefaultMTU
	Guarded        bool           `json:"-"`          // it may use its own MAC and addresses only
	Resolvers      []netip.Addr   `json:",omitempty"` // name servers for which ours answers in there
	Segment        uint16         `json:",omitempty"` // which Ethernet it is on; 0: the common one. A namespace may be on several
	Beside         []netip.Prefix `json:"-"`          // IPv6 addresses that nobody asked for: they come beside IPv4 ones
	PortMTU        int            `json:"-"`          // of the port, if that is to be larger than the interface's: a bridge follows the smallest
	NoHairpin      bool           `json:",omitempty"` // the bridge sends nothing back to where it came from
}

// Name is what the attachment's interface is called in the namespace.
func (a Attachment) Name() string { return cmp.Or(a.Target.Link, InnerOf(a.Segment)) }

// FitMTU is the interface's MTU in a network with that one.
func (a Attachment) FitMTU(network int) int {
	if a.MTU == 0 {
		return network
	}
	return min(a.MTU, network)
}

// ToDeprecate lists the addresses of an interface that programs are to choose last (RFC 6724, 5 and 6): those that came beside
// IPv4 ones. A service that listens on IPv4 only would else seem to be down to whoever tries IPv6 and nothing else. There
// are none if somebody asked for another IPv6 address: that would become the source of all that is sent.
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
	Master  string // the bridge it is a port of; "" none
	Hairpin bool
	MTU     int
	Cut     bool // it has flags that keep frames from it: isolated, or without learning or flooding
}

// Seen is what one namespace and its host side show.
type Seen struct {
	Present        bool   // an interface whose other end is our Port
	Interface      string // its name; "": as the attachment says
	Up             bool
	MAC            MAC
	MTU            int
	Addresses      []netip.Prefix // without link-local ones
	Deprecated     []netip.Prefix // those of Addresses that programs choose last
	MulticastRoute bool
	Service        bool         // there is a route to service addresses
	Filter         Filter       // of the namespace; also without an interface
	Resolvers      []netip.Addr // for which ours answers; also without an interface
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
	Name    string // "" none is wanted
	Master  string // seen only
	Loose   bool   // seen only: a port of the bridge that is not isolated
	MTU     int    // wanted 0: whatever it has
}

// Want is all that is wanted of a host.
type Want struct {
	Bridge      Bridge
	Uplink      Uplink
	Attachments []Attachment
}

// State is all that the kernel shows of a host. A namespace without an entry is taken as empty.
type State struct {
	Bridge Bridge
	Uplink Uplink
	Seen   map[Identity]Seen
}

// Add returns addresses with those of more that are missing.
func Add(addresses, more []netip.Prefix) []netip.Prefix {
	out := slices.Clone(addresses)
	for _, p := range more {
		if !slices.Contains(out, p) {
			out = append(out, p)
		}
	}
	return out
}

// Remove returns addresses without those of less.
func Remove(addresses, less []netip.Prefix) []netip.Prefix {
	return slices.DeleteFunc(slices.Clone(addresses), func(p netip.Prefix) bool { return slices.Contains(less, p) })
}
