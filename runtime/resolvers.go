package runtime

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Name servers that engines put into a container's resolv.conf.
var (
	// embedded is Docker's own, on networks that users made. What it does not know it asks the container's other servers for, from
	// within the container's namespace.
	embedded = netip.AddrFrom4([4]byte{127, 0, 0, 11})
	// public ones take the place of the host's where the host asks itself, which a container cannot.
	public = []netip.Addr{netip.AddrFrom4([4]byte{8, 8, 8, 8}), netip.AddrFrom4([4]byte{8, 8, 4, 4})}
	// forwarders stand for the host's in the user-space networks of rootless containers: slirp4netns, pasta.
	forwarders = []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 2, 3}), netip.AddrFrom4([4]byte{169, 254, 1, 1})}
)

// NamesUnknown is what is said of a container for which our name server cannot answer.
const NamesUnknown = "does not find names of the network"

// AsksHost is what is said of a container for which Docker's embedded server asks the host's own resolver, from the host.
const AsksHost = "its engine asks the host's own resolver, which learns the names by 'weave dns-setup'"

// Embedded is Docker's own name server as containers see it.
func Embedded() netip.Addr { return embedded }

// Redirectable finds the name servers that a container asks because its host does. Ours can answer in their place: it asks the host's for
// what it does not know. container is the container's resolv.conf(5), hosts are the files that its engine may have copied from. Without
// any, why says whom it asks instead; it is "" where that is our server.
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
			return nil, AsksHost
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

// nameServers lists those of a resolv.conf.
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

// external reads whom Docker's embedded server asks: "# ExtServers: [192.0.2.1 host(127.0.0.53)]". Those of the host are asked from there.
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

// outside leaves out servers within a host or container, and those of IPv6: our server has no such address.
func outside(list []netip.Addr) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(list), func(a netip.Addr) bool { return !a.Is4() || a.IsLoopback() })
}

// resolversText is a list of name servers as RedirectDNS steps have it.
func resolversText(list []netip.Addr) string {
	texts := make([]string, 0, len(list))
	for _, a := range list {
		texts = append(texts, a.String())
	}
	slices.Sort(texts)
	return strings.Join(texts, ",")
}

// ParseResolvers reads what RedirectDNS steps say.
func ParseResolvers(text string) ([]netip.Addr, error) {
	var out []netip.Addr
	for word := range strings.SplitSeq(text, ",") {
		if word == "" {
			continue
		}
		a, err := netip.ParseAddr(word)
		if err != nil || !a.Is4() {
			return nil, fmt.Errorf("parse name servers: %q is no IPv4 address", word)
		}
		out = append(out, a)
	}
	return out, nil
}

// LabelDNS is "false" on containers whose resolv.conf is to stay as it is.
const LabelDNS = "weave.dns"

// Resolver is what a container's resolv.conf is to say.
type Resolver struct {
	Server netip.Addr // invalid = it stays as it is
	Domain string     // searched before others
}

// Merge is the file that was (resolv.conf(5)) with our server as the only one, which knows all other names too, and our
// domain before what was searched. Options stay.
func (r Resolver) Merge(was string) string {
	if !r.Server.IsValid() {
		return was
	}
	search := []string{strings.TrimSuffix(r.Domain, ".")}
	var rest strings.Builder
	for line := range strings.Lines(was) {
		fields := strings.Fields(line)
		switch {
		case len(fields) == 0:
		case fields[0] == "nameserver":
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
