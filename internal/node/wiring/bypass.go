package wiring

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"

	vnl "github.com/vishvananda/netlink"

	"weave.example/weave/runtime"
)

// dumpAttempts is how often the tracked connections are read if they change meanwhile.
const dumpAttempts = 5

// endBypasses ends the connections that the kernel still forwards from ports which have since been opened with a PROXY header. Address
// translation outlives its rule, so a client that connected earlier could write its own header. forwarded lists the rules that remain.
func (k *KernelStack) endBypasses(list []HostPort, forwarded []runtime.Forwarding) error {
	filter := bypasses{forwarded: forwarded, local: isLocal}
	open := map[netip.AddrPort]bool{}
	for _, p := range list {
		if !p.ProxyProtocol || k.relayed.open[keyOf(p)] == nil {
			continue
		}
		open[p.At] = true
		if !k.cleared[p.At] {
			filter.proxied = append(filter.proxied, p.Forwarding)
		}
	}
	var err error
	if len(filter.proxied) > 0 {
		err = errors.Join(filter.delete(syscall.AF_INET), filter.delete(syscall.AF_INET6))
	}
	if err != nil {
		return fmt.Errorf("end the connections from before a port had the PROXY protocol (is the module nf_conntrack_netlink missing?): %w", err)
	}
	k.cleared = open
	return nil
}

// bypasses selects the tracked connections that the kernel leads past the relay. It implements vnl.CustomConntrackFilter.
type bypasses struct {
	proxied   []runtime.Forwarding
	forwarded []runtime.Forwarding // their connections stay
	local     func(netip.Addr) bool
}

// delete deletes the selected connections of an address family. The host then answers their packets with a reset.
func (b bypasses) delete(family vnl.InetFamily) (err error) {
	for range dumpAttempts {
		_, err = vnl.ConntrackDeleteFilters(vnl.ConntrackTable, family, b)
		if !errors.Is(err, vnl.ErrDumpInterrupted) {
			break
		}
	}
	return err
}

// MatchConntrackFlow reports whether a connection is selected.
func (b bypasses) MatchConntrackFlow(f *vnl.ConntrackFlow) bool {
	return f.Forward.Protocol == syscall.IPPROTO_TCP && b.match(endOf(f.Forward.DstIP, f.Forward.DstPort), endOf(f.Reverse.SrcIP, f.Reverse.SrcPort))
}

// match reports whether a TCP connection is selected, by its destination before and after translation. A former export may have had more
// addresses than its successor, so the same port with the same target is enough.
func (b bypasses) match(to, target netip.AddrPort) bool {
	covers := func(f runtime.Forwarding) bool {
		wildcard := f.At.Addr().IsUnspecified() && f.At.Addr().Is4() == to.Addr().Is4()
		return f.Proto == "tcp" && (f.At == to || wildcard && f.At.Port() == to.Port())
	}
	succeeds := func(f runtime.Forwarding) bool {
		return covers(f) || f.At.Port() == to.Port() && slices.Contains(f.Targets, target)
	}
	return to != target && slices.ContainsFunc(b.proxied, succeeds) && !slices.ContainsFunc(b.forwarded, covers) && b.local(to.Addr())
}

func endOf(ip net.IP, port uint16) netip.AddrPort {
	a, _ := netip.AddrFromSlice(ip) // the kernel's addresses are valid
	return netip.AddrPortFrom(a.Unmap(), port)
}

// isLocal reports whether an address is this host's. Other programs translate addresses that are not, such as a cluster's.
func isLocal(a netip.Addr) bool {
	routes, err := vnl.RouteGet(a.AsSlice())
	return err == nil && len(routes) > 0 && routes[0].Type == syscall.RTN_LOCAL
}
