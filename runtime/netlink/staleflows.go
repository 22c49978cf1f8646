package netlink

import (
	"errors"
	"net/netip"
	"slices"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
)

// staleFlows are the tracked UDP flows that a change of the forwarded ports leaves with the wrong target, or with none. The kernel translates a
// flow at its first packet, and a client that keeps sending keeps the flow alive.
type staleFlows struct{ was, now []runtime.Forwarding }

// removeStaleFlows follows a change of the rules from h.forwarded to h.forwardings.
func (h *Host) removeStaleFlows() {
	if err := h.space.run(staleFlows{was: h.forwarded, now: h.forwardings}.remove); err != nil {
		h.log.Warn("UDP clients may stay with a former target of their port", "err", err)
	}
}

// remove deletes them in the calling thread's namespace.
func (s staleFlows) remove() error {
	udp := func(f runtime.Forwarding) bool { return f.Proto == "udp" }
	if !slices.ContainsFunc(s.was, udp) && !slices.ContainsFunc(s.now, udp) {
		return nil
	}
	_, err4 := vnl.ConntrackDeleteFilters(vnl.ConntrackTable, unix.AF_INET, s)
	_, err6 := vnl.ConntrackDeleteFilters(vnl.ConntrackTable, unix.AF_INET6, s)
	return errors.Join(err4, err6)
}

// MatchConntrackFlow implements vnl.CustomConntrackFilter.
func (s staleFlows) MatchConntrackFlow(flow *vnl.ConntrackFlow) bool {
	to, _ := netip.AddrFromSlice(flow.Forward.DstIP)
	from, _ := netip.AddrFromSlice(flow.Reverse.SrcIP)
	port, target := netip.AddrPortFrom(to.Unmap(), flow.Forward.DstPort), netip.AddrPortFrom(from.Unmap(), flow.Reverse.SrcPort)
	covers := func(f runtime.Forwarding) bool {
		return f.Proto == "udp" && (f.At == port || f.At.Addr().IsUnspecified() && f.At.Port() == port.Port())
	}
	leads := func(f runtime.Forwarding) bool { return covers(f) && slices.Contains(f.Targets, target) }
	switch {
	case flow.Forward.Protocol != unix.IPPROTO_UDP:
		return false
	case target != port:
		return slices.ContainsFunc(s.was, leads) && !slices.ContainsFunc(s.now, leads)
	case !slices.ContainsFunc(s.now, covers):
		return false
	}
	routes, _ := vnl.RouteGet(flow.Forward.DstIP) // flows to that port of other hosts stay
	return len(routes) > 0 && routes[0].Type == unix.RTN_LOCAL
}
