package runtime

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// An EngineNetwork is what an engine says about one of its networks, of any driver. Package networks has the type for those of weave.
type EngineNetwork struct {
	ID       string
	Name     string
	Driver   string // creates its interfaces
	IPAM     string // allocates its addresses
	Subnets  []NetworkSubnet
	Options  map[string]string // of the driver
	Labels   map[string]string
	Reserved map[string]netip.Addr // addresses that no container gets, by name (--aux-address)
	Internal bool                  // it has no route to the outside
	IPv6     bool                  // it has an IPv6 subnet, which is chosen automatically if Subnets has none
	NoIPv4   bool                  // its creator asks for no IPv4 subnet
}

// Reserve adds to the reserved addresses.
func (n *EngineNetwork) Reserve(more map[string]netip.Addr) {
	if n.Reserved == nil && len(more) > 0 {
		n.Reserved = map[string]netip.Addr{}
	}
	maps.Copy(n.Reserved, more)
}

// NetworkSubnet is a subnet of a network.
type NetworkSubnet struct {
	Prefix  netip.Prefix
	Range   netip.Prefix // the part for containers; if invalid, all of it
	Gateway netip.Addr   // invalid: the driver chooses
}

// NetworkOptions are the driver options of a network that concern its containers' interfaces.
type NetworkOptions struct {
	MTU              int // bytes; 0: weave's
	NoMulticastRoute bool
	Prefix           string `json:",omitempty"` // of the names that Docker gives them; "": Inner
}

// ParseNetworkOptions parses Docker's and Podman's MTU options, Docker's prefix of interfaces and Weave Net's multicast option. With an
// error it still returns the valid options.
func ParseNetworkOptions(options map[string]string, ipv6 bool) (o NetworkOptions, err error) {
	key := optionDockerMTU
	if options[key] == "" {
		key = optionMTU
	}
	if o.MTU, err = ParseMTU(options[key]); err != nil {
		err = fmt.Errorf("the option %s: %w", key, err)
	}
	if ipv6 && o.MTU != 0 && o.MTU < MinIPv6MTU {
		o.MTU, err = 0, fmt.Errorf("a network with IPv6 needs an MTU of %d or more, not %d", MinIPv6MTU, o.MTU)
	}
	if prefix := options[optionPrefix]; usablePrefix(prefix) {
		o.Prefix = prefix
	} else if prefix != "" {
		err = fmt.Errorf("the option %s cannot be %q: choose up to %d letters, digits, '-' and '_', such as eth, "+
			"that name neither weave's devices nor the kernel's tunnels", optionPrefix, prefix, maxPrefix)
	}
	on, invalid := strconv.ParseBool(cmp.Or(options[optionMulticast], "true"))
	if invalid != nil {
		return o, fmt.Errorf("the option %s is true or false, not %q", optionMulticast, options[optionMulticast])
	}
	o.NoMulticastRoute = !on
	return o, err
}

// maxPrefix leaves room for two digits in an interface's name, in bytes.
const maxPrefix = 13

// tunnelPrefixes name the devices that the kernel puts into every namespace once their module is loaded.
var tunnelPrefixes = []string{"erspan", "gre", "gretap", "ip6_vti", "ip6gre", "ip6tnl", "ip_vti", "sit", "tunl"}

// usablePrefix reports whether Docker can name an interface by appending a number to prefix. An interface with HostPrefix would count as
// not yet named.
func usablePrefix(prefix string) bool {
	odd := strings.ContainsFunc(prefix, func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune(`/:%*"\`, r) })
	return prefix != "" && len(prefix) <= maxPrefix && !odd && !strings.HasPrefix(prefix, HostPrefix) && !slices.Contains(tunnelPrefixes, prefix)
}

// PrefixFor returns the prefix that gives an interface this name, or "". Docker appends the lowest free number,
// and connects networks in any order. An attempt at lan1 could therefore take lan0 from a bridge, and fail the container's start.
func PrefixFor(name string) string {
	if prefix, ok := strings.CutSuffix(name, "0"); ok && usablePrefix(prefix) {
		return prefix
	}
	return ""
}

// The smallest MTUs of links that carry IPv4 (RFC 791) and IPv6 (RFC 8200), in bytes.
const (
	MinMTU     = 68
	MinIPv6MTU = 1280
)

// ParseMTU reads an MTU. It returns 0, the default, for "" and "0".
func ParseMTU(text string) (int, error) {
	mtu, err := strconv.ParseUint(cmp.Or(text, "0"), 10, 16)
	if err != nil || mtu != 0 && mtu < MinMTU {
		return 0, fmt.Errorf("an MTU is a number of bytes from %d to 65535, not %q", MinMTU, text)
	}
	return int(mtu), nil
}

// ParseMAC reads the MAC address of an interface. It returns the zero MAC for "".
func ParseMAC(text string) (mac MAC, err error) {
	hw, err := net.ParseMAC(text)
	if text != "" && (err != nil || len(hw) != len(mac) || hw[0]&1 != 0) {
		return mac, fmt.Errorf("%q is no MAC address of an interface: it looks like 02:11:22:33:44:55", text)
	}
	copy(mac[:], hw)
	return mac, nil
}
