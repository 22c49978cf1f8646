package firewall

import (
	"errors"
	"net/netip"
	"slices"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

// NoteAddresses records the subnets of a container. They identify bridged connections, because the kernel's entries name no interface.
func (fw *Firewall) NoteAddresses(addresses []netip.Prefix) {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	for _, p := range addresses {
		fw.tracking.subnets = runtime.Add(fw.tracking.subnets, []netip.Prefix{p.Masked()})
	}
}

// tracksBridged reports whether the kernel may track a bridged connection.
func (fw *Firewall) tracksBridged() (found bool) {
	err := fw.eachBridged(func(netns.Flow) bool { found = true; return false })
	return found || err != nil
}

// forgetBridged deletes the entries of bridged connections. Those of translated ones stay, because the kernel could not restore them.
func (fw *Firewall) forgetBridged() {
	if err := fw.eachBridged(func(f netns.Flow) bool { return f.From == f.Back && f.To == f.Target }); err != nil {
		fw.log.Warn("cannot delete stale conntrack entries; rules that drop invalid packets may stall connections between containers", "err", err)
	}
}

// eachBridged calls deletes for each tracked connection whose packets the host only bridges, in one direction or both. It deletes the
// entry if the call returns true.
func (fw *Firewall) eachBridged(deletes func(netns.Flow) bool) error {
	if len(fw.tracking.subnets) == 0 || !fw.ns.TracksConnections() {
		return nil
	}
	addrs, err := netns.Retry(func() ([]vnl.Addr, error) { return fw.ns.AddrList(nil, vnl.FAMILY_ALL) })
	if err != nil {
		return err
	}
	own := map[netip.Addr]bool{}
	for _, a := range addrs {
		p, _ := netns.Prefix(a.IPNet)
		own[p.Addr()] = true
	}
	// Multicast has no replies, and link-local addresses are always tracked. Both count as the host's.
	host := func(a netip.AddrPort) bool { return own[a.Addr()] || !a.Addr().IsGlobalUnicast() }
	match := func(f netns.Flow) bool {
		hasEnd := func(p netip.Prefix) bool { return p.Contains(f.From.Addr()) || p.Contains(f.Target.Addr()) }
		routed := host(f.Back) && (host(f.To) || f.To == f.Target)
		local := host(f.From) || host(f.To) && host(f.Target)
		return !routed && !local && slices.ContainsFunc(fw.tracking.subnets, hasEnd) && deletes(f)
	}
	return errors.Join(fw.ns.DeleteFlows(unix.AF_INET, match), fw.ns.DeleteFlows(unix.AF_INET6, match))
}
