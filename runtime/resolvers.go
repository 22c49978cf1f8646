package runtime

import (
	"iter"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/util/resolvconf"
)

// LabelDNS is "false" on containers whose DNS queries and resolv.conf weave leaves alone.
const LabelDNS = "weave.dns"

// PodmanDomain is the search domain in which Podman's name server has the names of its bridge networks.
const PodmanDomain = "dns.podman"

// DockerResolver returns the address of Docker's name server inside a container.
func DockerResolver() netip.Addr { return netip.AddrFrom4([4]byte{127, 0, 0, 11}) }

// Resolver holds weave's settings for a container's resolv.conf.
type Resolver struct {
	Server netip.Addr // replaces the file's servers, unless it is invalid
	Domain string     // searched before the host's domains
}

// Merge returns the resolv.conf(5) file was with r's settings. PodmanDomain stays first in the search list, so that the container's local
// networks keep their short names. Options stay.
func (r Resolver) Merge(was string) string {
	search := []string{strings.TrimSuffix(r.Domain, ".")}
	var servers, rest string
	for line := range resolvconf.Lines(was) {
		switch line.Kind {
		case resolvconf.Server:
			servers += line.Text
		case resolvconf.Search:
			for _, d := range line.Values {
				if d != "." && !slices.Contains(search, d) {
					search = append(search, d)
				}
			}
		default:
			rest += line.Text
		}
	}
	if i := slices.Index(search, PodmanDomain); i > 0 {
		search = slices.Insert(slices.Delete(search, i, i+1), 0, PodmanDomain)
	}
	if r.Server.IsValid() {
		servers = "nameserver " + r.Server.String() + "\n"
	}
	return servers + "search " + strings.Join(search, " ") + "\n" + rest
}

// Service addresses are IPv4 link-local addresses (RFC 3927), outside the ranges that clouds and node-local resolvers use. They are local
// to each host: a container's own host answers on all of them, and no packet for them passes between hosts.
var (
	serviceRange   = netip.MustParsePrefix("169.254.64.0/18")
	serviceAddress = netip.MustParseAddr("169.254.64.53")
)

// ServiceRange returns the prefix of all service addresses.
func ServiceRange() netip.Prefix { return serviceRange }

// ServiceAddress returns the name server's address for containers. It is the same on every host, so it stays valid if a container moves or
// its host is reset. Existing containers may use other addresses of the range.
func ServiceAddress() netip.Addr { return serviceAddress }

// HostServiceAddress returns the address at which the host's own programs reach the daemon with the number slot. They cannot use
// ServiceAddress, which all daemons on a host share, each on its own bridge.
func HostServiceAddress(slot int) netip.Addr {
	a := serviceAddress.As4()
	a[3] += byte(max(slot, 1))
	return netip.AddrFrom4(a)
}

// OutletSubnet returns the usual subnet of the gateway bridge through which Podman's containers on a weave network reach the outside. It is
// adjacent to that of Docker's docker_gwbridge, and likewise outside the engines' own pools.
func OutletSubnet() netip.Prefix { return outletSubnet }

var outletSubnet = netip.MustParsePrefix("10.63.224.0/20")

// LocalNames are the names that an engine resolves in networks of its own, in lower case, by container ID and network.
type LocalNames map[string]map[string][]string

// Holders yields each of a container's networks with each container that has a name in it.
func (n LocalNames) Holders(id, name string) iter.Seq2[string, string] {
	return func(yield func(network, holder string) bool) {
		for network := range n[id] {
			for other, names := range n {
				if slices.Contains(names[network], name) && !yield(network, other) {
					return
				}
			}
		}
	}
}
