package host

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"sync"
)

const portDNS = 53

// metadata lists cloud metadata services outside the link-local ranges. They give the machine's credentials to any client.
var metadata = []netip.Prefix{
	netip.MustParsePrefix("fd00:ec2::/32"),          // AWS: metadata, and credentials of pods
	netip.MustParsePrefix("fd20:ce::254/128"),       // Google Cloud
	netip.MustParsePrefix("fd00:c1::a9fe:a9fe/128"), // Oracle Cloud
	netip.MustParsePrefix("fd00:42::42/128"),        // Scaleway
	netip.MustParsePrefix("fd00:a9fe:a9fe::1/128"),  // Akamai
	netip.MustParsePrefix("100.100.100.200/32"),     // Alibaba Cloud
	netip.MustParsePrefix("168.63.129.16/32"),       // Azure
	netip.MustParsePrefix("192.0.0.192/32"),         // Oracle Cloud Classic
}

// nat64 is the prefix whose addresses embed an IPv4 address in their last four bytes (RFC 6052).
var nat64 = netip.MustParsePrefix("64:ff9b::/96")

// givesCredentials reports whether a port may belong to a cloud's metadata service. DNS is exempt: some clouds serve it on that address.
func givesCredentials(a netip.Addr, port uint16) bool {
	return port != portDNS && slices.ContainsFunc(metadata, func(p netip.Prefix) bool { return p.Contains(a) })
}

// translated returns the IPv4 address that a NAT64 gateway would map a to, or else a.
func translated(a netip.Addr) netip.Addr {
	if !nat64.Contains(a) {
		return a
	}
	b := a.As16()
	return netip.AddrFrom4([4]byte(b[12:]))
}

// allowed reports whether src may connect to dst. It returns the source's owner and the address to dial.
func (e *egress) allowed(network string, src, dst netip.Addr, port uint16) (owner string, to netip.AddrPort, ok bool) {
	from, ok := e.sources.get(src)
	if !ok {
		return "", to, false
	}
	dst = dst.Unmap()
	if meant := translated(dst); outOfReach(meant) || givesCredentials(meant, port) || e.h.addrs.Load().onLink(dst) {
		return "", to, false
	}
	to = netip.AddrPortFrom(cmp.Or(e.cfg.standIns[dst], dst), port)
	if network != "icmp" && slices.Contains(e.cfg.DeniedPorts, port) && ofThisMachine(to.Addr()) {
		return "", to, false
	}
	return from.owner, to, e.cfg.Allow == nil || e.cfg.Allow(from.owner, network, to)
}

// outOfReach reports whether an address refers to this machine or its links, or is reserved. 0.0.0.0/8 is "this host" (RFC 6890), and
// clouds serve credentials in 169.254.0.0/16.
func outOfReach(a netip.Addr) bool {
	switch {
	case a.IsLoopback(), a.IsUnspecified(), a.IsMulticast(), a.IsLinkLocalUnicast():
		return true
	case a.Is4():
		first := a.As4()[0]
		return first == 0 || first >= 240
	}
	return false
}

// ofThisMachine reports whether a local interface has the address. It returns true if the interfaces cannot be listed.
func ofThisMachine(a netip.Addr) bool {
	addrs, err := net.InterfaceAddrs()
	return err != nil || slices.ContainsFunc(addrs, func(have net.Addr) bool {
		n, ok := have.(*net.IPNet)
		if !ok {
			return false
		}
		ip, ok := netip.AddrFromSlice(n.IP)
		return ok && ip.Unmap() == a
	})
}

// tally counts resources and enforces a limit per owner and a total limit. It is safe for concurrent use.
type tally struct {
	each, all int

	mu    sync.Mutex
	of    map[string]int
	total int
}

func newTally(each, all int) *tally { return &tally{each: each, all: all, of: map[string]int{}} }

func (t *tally) take(owner string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.total >= t.all || t.of[owner] >= t.each {
		return false
	}
	t.total++
	t.of[owner]++
	return true
}

func (t *tally) release(owner string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.total--
	if t.of[owner]--; t.of[owner] == 0 {
		delete(t.of, owner)
	}
}
