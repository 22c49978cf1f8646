package runtime

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Name servers that engines put into a container's resolv.conf.
var (
	// embedded is Docker's own server on user-defined networks. It forwards unknown names to the container's other servers. Since Docker 28
	// it asks the inherited ones from the host's namespace, where no rule in the container sees the queries.
	embedded = netip.AddrFrom4([4]byte{127, 0, 0, 11})
	// public servers replace the host's if those are loopback addresses, which a container cannot reach.
	public = []netip.Addr{netip.AddrFrom4([4]byte{8, 8, 8, 8}), netip.AddrFrom4([4]byte{8, 8, 4, 4})}
	// forwarders stand for the host's servers in the user-space networks of rootless containers: slirp4netns and pasta.
	forwarders = []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 2, 3}), netip.AddrFrom4([4]byte{169, 254, 1, 1})}
)

// NamesUnknown is the warning for a container whose queries weave's name server cannot answer.
const NamesUnknown = "does not find names of the network"

// asksHost is the reason given if Docker's embedded server forwards a container's queries from the host's namespace.
const asksHost = "its engine asks the host's own resolver, which learns the names by 'weave dns-setup'"

// Embedded returns the address of Docker's embedded name server.
func Embedded() netip.Addr { return embedded }

// Relayable returns the IPv4 name servers in a container's resolv.conf(5), other than weave's.
func Relayable(container string) (servers []netip.Addr) {
	for _, a := range nameServers(container) {
		if a.Is4() && !serviceRange.Contains(a) && !slices.Contains(servers, a) && len(servers) < maxServers {
			servers = append(servers, a)
		}
	}
	return servers
}

// maxServers is the number of servers in a resolv.conf that resolvers use.
const maxServers = 3

// Relayed reports whether weave relays the queries for an attachment's Resolvers: it answers the network's names, and passes the rest on to
// the server that was asked. Otherwise weave's server answers all queries in their place. A list is relayed if it has Docker's embedded
// server.
func Relayed(resolvers []netip.Addr) bool { return slices.Contains(resolvers, embedded) }

// Redirectable returns the name servers that a container has inherited from its host. Weave's server can answer in their place, because it
// forwards unknown names to the host's servers. container is the container's resolv.conf(5), and hosts are the files that its engine may
// have copied. If there are no such servers, why has the reason, or is "" if the container already uses weave's server.
func Redirectable(container string, hosts ...string) (servers []netip.Addr, why string) {
	var host []netip.Addr
	for _, text := range hosts {
		host = append(host, outside(nameServers(text))...)
	}
	asked := nameServers(container)
	if slices.ContainsFunc(asked, ServiceRange().Contains) {
		return nil, ""
	}
	if slices.Contains(asked, embedded) {
		var found bool
		if asked, found = external(container); !found { // before Docker 25
			asked = host
		}
		if len(outside(asked)) == 0 {
			return nil, asksHost
		}
	}
	if len(host) == 0 {
		host = public
	}
	host = slices.Concat(host, forwarders)
	for _, a := range outside(asked) {
		if !slices.Contains(host, a) {
			return nil, fmt.Sprintf("it asks %s, which the host does not: create it with the options that 'weave dns-args' prints", a)
		}
		if !slices.Contains(servers, a) {
			servers = append(servers, a)
		}
	}
	if len(servers) == 0 {
		return nil, "its resolv.conf names no server outside of it: create it with the options that 'weave dns-args' prints"
	}
	return servers, ""
}

// nameServers returns the servers in a resolv.conf.
func nameServers(text string) []netip.Addr {
	var out []netip.Addr
	for line := range strings.Lines(text) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[0] == "nameserver" {
			if a, err := netip.ParseAddr(fields[1]); err == nil {
				out = append(out, a)
			}
		}
	}
	return out
}

// external parses the upstream servers of Docker's embedded server: "# ExtServers: [192.0.2.1 host(127.0.0.53)]". It skips the host(...)
// entries, which are queried from the host's namespace.
func external(text string) (servers []netip.Addr, found bool) {
	for line := range strings.Lines(text) {
		list, ok := strings.CutPrefix(line, "# ExtServers: [")
		if !ok {
			continue
		}
		for _, word := range strings.Fields(strings.TrimRight(list, "]\n")) {
			if a, err := netip.ParseAddr(word); err == nil {
				servers = append(servers, a)
			}
		}
		return servers, true
	}
	return nil, false
}

// outside returns list without loopback and IPv6 addresses. Weave's server has no IPv6 address to redirect to.
func outside(list []netip.Addr) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(list), func(a netip.Addr) bool { return !a.Is4() || a.IsLoopback() })
}

// resolversText formats name servers for a RedirectDNS step.
func resolversText(list []netip.Addr) string {
	return strings.Join(slices.Sorted(slices.Values(texts(list))), ",")
}

// ParseResolvers parses the servers of a RedirectDNS step.
func ParseResolvers(text string) ([]netip.Addr, error) {
	var out []netip.Addr
	for word := range strings.SplitSeq(text, ",") {
		if word == "" {
			continue
		}
		a, err := netip.ParseAddr(word)
		if err != nil || !a.Is4() {
			return nil, fmt.Errorf("parse name servers: %q is not an IPv4 address", word)
		}
		out = append(out, a)
	}
	return out, nil
}

// LabelDNS is "false" on containers whose resolv.conf must not be changed.
const LabelDNS = "weave.dns"

// Resolver holds weave's settings for a container's resolv.conf.
type Resolver struct {
	Server netip.Addr // if invalid, the file is not changed
	Domain string     // searched before others
}

// Merge returns the resolv.conf(5) file was with Server as its only name server and Domain first in its search list. Server resolves all
// other names too. Options stay.
func (r Resolver) Merge(was string) string {
	if !r.Server.IsValid() {
		return was
	}
	search := []string{strings.TrimSuffix(r.Domain, ".")}
	var rest strings.Builder
	for line := range strings.Lines(was) {
		fields := strings.Fields(line)
		switch {
		case len(fields) == 0 || fields[0] == "nameserver":
		case fields[0] == "search" || fields[0] == "domain":
			for _, d := range fields[1:] {
				if d != "." && !slices.Contains(search, d) {
					search = append(search, d)
				}
			}
		default:
			rest.WriteString(strings.TrimSuffix(line, "\n") + "\n")
		}
	}
	return "nameserver " + r.Server.String() + "\nsearch " + strings.Join(search, " ") + "\n" + rest.String()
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
// its host is reset. Containers created by earlier releases use other addresses of the range.
func ServiceAddress() netip.Addr { return serviceAddress }

// HostServiceAddress returns the address at which the host's own programs reach the daemon with the number slot. They cannot use
// ServiceAddress, which all daemons on a host share, each on its own bridge.
func HostServiceAddress(slot int) netip.Addr {
	a := serviceAddress.As4()
	a[3] += byte(max(slot, 1))
	return netip.AddrFrom4(a)
}

// OutletSubnet returns the subnet of the gateway bridge through which Podman's containers on a weave network reach the outside. It is
// adjacent to that of Docker's docker_gwbridge, and likewise outside the engines' own pools.
func OutletSubnet() netip.Prefix { return outletSubnet }

var outletSubnet = netip.MustParsePrefix("10.63.224.0/20")
