package firewall

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// guardTable returns the table that stops containers from spoofing addresses. It runs before the bridge learns a frame's source:
//
//	prerouting        dispatches the ports in "ports"
//	  └► port-…       accepts an ordinary frame: IP from the port's MAC address and one of its addresses; checks neighbour discovery
//	      └► guard    any other frame needs a source in "macs", and at most one VLAN tag
//	          ├► sender  the sender of ARP must be in "macs" and "arp4"
//	          ├► from4   the source must be in "arp4"
//	          └► from6   the source must be in "addrs6"; no router advertisements or redirects
//	              └► further  an address that those sets lack must be accepted by the port's chain in "allowed"
//	                  └► forged  notes the port and the source, and drops the frame
//
// A key is a port's name with a MAC or IP address. The unspecified addresses are included, for DHCP and address probes. Lookups by name are
// the expensive part, so an ordinary frame needs only one, followed by comparisons.
func (fw *Firewall) guardTable() nft.Table {
	return nft.Table{Family: nft.FamilyBridge, Name: fw.bridge}
}

// guard holds the source addresses that a port may use.
type guard struct {
	mac     runtime.MAC
	addrs   []netip.Addr
	allowed []netip.Prefix // see runtime.Attachment
}

func guardOf(mac runtime.MAC, list []netip.Prefix) *guard {
	g := &guard{mac: mac, addrs: []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified(), runtime.LinkLocal(mac)}}
	for _, p := range list {
		g.addrs = append(g.addrs, p.Addr())
	}
	return g
}

// guardSets are the sets of the guard table.
var guardSets = []nft.Set{
	{Name: "ports", KeyType: nft.TypeIfName, KeyLen: unix.IFNAMSIZ, Flags: unix.NFT_SET_MAP},
	{Name: "allowed", KeyType: nft.TypeIfName, KeyLen: unix.IFNAMSIZ, Flags: unix.NFT_SET_MAP},
	{Name: "macs", KeyType: nft.Concat(nft.TypeIfName, nft.TypeEther), KeyLen: unix.IFNAMSIZ + 8},
	{Name: "arp4", KeyType: nft.Concat(nft.TypeIfName, nft.TypeIPv4), KeyLen: unix.IFNAMSIZ + 4},
	{Name: "addrs6", KeyType: nft.Concat(nft.TypeIfName, nft.TypeIPv6), KeyLen: unix.IFNAMSIZ + 16},
}

// elements returns the guard's elements for one of the guardSets.
func (g *guard) elements(port, set string) []nft.Element {
	name := nft.IfName(port)
	with := func(b []byte) nft.Element { return nft.Element{Key: append(slices.Clone(name), b...)} }
	var out []nft.Element
	switch set {
	case "ports":
		return []nft.Element{{Key: name, Chain: portChain(port)}}
	case "allowed":
		if len(g.allowed) == 0 {
			return nil
		}
		return []nft.Element{{Key: name, Chain: allowChain(port)}}
	case "macs":
		return []nft.Element{with(append(g.mac[:], 0, 0))}
	}
	for _, a := range g.addrs {
		if a.Is4() == (set == "arp4") && !slices.ContainsFunc(out, func(e nft.Element) bool { return bytes.Equal(e.Key, with(a.AsSlice()).Key) }) {
			out = append(out, with(a.AsSlice()))
		}
	}
	return out
}

func portChain(port string) string { return "port-" + port }

// guardFastPath adds a port's own chain. It accepts only frames that the chain "guard" would accept too.
func guardFastPath(b *nft.Batch, port string, g *guard) {
	chain := portChain(port)
	b.AddChain(chain)
	for _, a := range g.addrs {
		if !a.IsGlobalUnicast() {
			continue
		}
		f := familyOf(a)
		b.Rule(
			chain, nft.EtherType(f.etherType), nft.Link(6, 6, nft.R0), nft.Is(nft.R0, g.mac[:]...),
			nft.Network(f.Source, f.Size, nft.R0), nft.Is(nft.R0, a.AsSlice()...), nft.MetaIsNot(unix.NFT_META_L4PROTO, unix.IPPROTO_ICMPV6), nft.Accept(),
		)
	}
	guardNeighbours(b, chain, g)
	b.Rule(chain, nft.Goto("guard"))
	guardAllowed(b, port, g)
}

// equal reports whether two guards let the same frames pass.
func (g *guard) equal(other *guard) bool {
	return g.mac == other.mac && slices.Equal(g.addrs, other.addrs) && slices.Equal(g.allowed, other.allowed)
}

// known returns those of an interface's addresses that count as the port's own. The container may have added the others.
func (g *guard) known(list []netip.Prefix) []netip.Prefix {
	return slices.DeleteFunc(slices.Clone(list), func(p netip.Prefix) bool { return !slices.Contains(g.addrs, p.Addr()) && !unclaimed(p.Addr()) })
}

// unclaimed reports whether an address is link-local, and of a form that no member has from weave. Docker's --link-local-ip adds such
// addresses without telling the driver.
func unclaimed(a netip.Addr) bool {
	b := a.As16()
	fromMAC := a.Is6() && b[11] == 0xff && b[12] == 0xfe // RFC 4291, appendix A
	return a.IsLinkLocalUnicast() && !fromMAC && !runtime.ServiceRange().Contains(a)
}

// guardPort sets the guard of a port, or removes it if want is nil.
func (fw *Firewall) guardPort(port string, want *guard) error {
	had := fw.guards[port]
	if want == had || want != nil && had != nil && want.equal(had) {
		return nil
	}
	first, last := len(fw.guards) == 0, want == nil && len(fw.guards) == 1
	delete(fw.guards, port)
	if want != nil {
		fw.guards[port] = want
	}
	if first || last {
		return fw.writeGuards()
	}
	b := fw.guardTable().Batch()
	if had != nil {
		for _, s := range guardSets {
			b.DelElements(s.Name, had.elements(port, s.Name)...)
		}
		b.DelChain(portChain(port))
		if len(had.allowed) > 0 {
			b.DelChain(allowChain(port))
		}
	}
	if want != nil {
		guardFastPath(b, port, want)
		for _, s := range guardSets {
			b.AddElements(s.Name, want.elements(port, s.Name)...)
		}
	}
	if err := fw.commit(b); err != nil {
		return fw.writeGuards() // another program has changed the table
	}
	return nil
}

// GuardAttached sets the guard of an attachment's port if a.Guarded, and otherwise removes it. A failure is only a warning. restore reverts
// the change. The addresses that the interface has already count as its own only if it had no guard.
func (fw *Firewall) GuardAttached(a runtime.Attachment, seen runtime.Seen) (warnings []string, restore func()) {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	port := a.Target.HostPort()
	before := fw.guards[port]
	var want *guard
	if mac := cmp.Or(a.MAC, seen.MAC); a.Guarded && !mac.IsZero() {
		if before != nil {
			seen.Addresses = before.known(seen.Addresses)
		}
		want = guardOf(mac, runtime.Add(seen.Addresses, a.Addresses)).withAllowed(a.Allowed)
	}
	if err := fw.guardPort(port, want); err != nil {
		warnings = append(warnings, fmt.Sprintf("%s can forge addresses: preventing that needs nf_tables in the kernel (%v)", a.Target, err))
	}
	return warnings, func() {
		fw.mu.Lock()
		defer fw.mu.Unlock()
		_ = fw.guardPort(port, before) // it reports its failure
	}
}

// GuardDetached restricts a guarded port to its own addresses in left. If left is empty, it removes the guard.
func (fw *Firewall) GuardDetached(t runtime.Target, left []netip.Prefix) {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	port := t.HostPort()
	had, ok := fw.guards[port]
	if !ok {
		return
	}
	var want *guard
	if own := had.known(left); len(own) > 0 {
		want = guardOf(had.mac, own).withAllowed(had.allowed)
	} else if len(left) > 0 {
		want = guardOf(had.mac, nil)
	}
	_ = fw.guardPort(port, want) // it reports its failure
}

// GuardAll replaces all guards with those of the wanted attachments.
func (fw *Firewall) GuardAll(wanted []runtime.Attachment) error {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	clear(fw.guards)
	fw.guarding = true
	for _, a := range wanted {
		if a.Guarded && !a.MAC.IsZero() {
			fw.guards[a.Target.HostPort()] = guardOf(a.MAC, a.Addresses).withAllowed(a.Allowed)
		}
	}
	return fw.writeGuards()
}

// ForgetGuards ends the attempts to write the guards, before the namespace is closed. The table stays as it is.
func (fw *Firewall) ForgetGuards() {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	clear(fw.guards)
	fw.guarding = false
	failure.Note(fw.log, nil, textUnguarded)
}

const textUnguarded = "cannot guard containers' ports, so they can forge addresses; that needs nf_tables for bridges, or launch with --allow-spoof"

// writeGuards calls replaceGuards. If that leaves ports unguarded, it reports the failure and keeps trying.
func (fw *Firewall) writeGuards() error {
	err := fw.replaceGuards()
	if len(fw.guards) == 0 {
		failure.Note(fw.log, nil, textUnguarded)
		return err
	}
	failure.Resume(context.Background(), fw.log, err, func() error {
		fw.mu.Lock()
		defer fw.mu.Unlock()
		if len(fw.guards) == 0 {
			return nil
		}
		return fw.replaceGuards()
	}, textUnguarded)
	return err
}

// replaceGuards replaces the table, or removes it if there are no guards.
func (fw *Firewall) replaceGuards() error {
	seen, err := nft.Inspect(fw.ns, fw.guardTable())
	if len(fw.guards) == 0 && (err != nil || !seen.Exists) {
		return nil
	}
	b := fw.guardTable().Batch()
	if seen.Exists {
		b.DelTable()
	}
	if len(fw.guards) > 0 {
		fw.guardBatch(b)
	}
	if err == nil {
		err = fw.commit(b)
	}
	if err != nil {
		return fmt.Errorf("guard ports: %w", err)
	}
	return nil
}

func (fw *Firewall) guardBatch(b *nft.Batch) {
	b.AddTable()
	b.AddCounter("spoofed")
	for _, c := range []string{"guard", "sender", "from4", "from6", "further", "forged"} {
		b.AddChain(c)
	}
	for port, g := range fw.guards {
		guardFastPath(b, port, g)
		b.AllowSplit()
	}
	for _, s := range guardSets {
		b.AddSet(s)
		var all []nft.Element
		for port, g := range fw.guards {
			all = append(all, g.elements(port, s.Name)...)
		}
		for some := range slices.Chunk(all, 500) {
			b.AddElements(s.Name, some...)
			b.AllowSplit()
		}
	}
	b.AddBaseChain("prerouting", nft.Hook{Num: nft.Prerouting, Priority: nft.PriorityFirst})
	name := nft.Meta(unix.NFT_META_IIFNAME, nft.R0)
	b.Rule("prerouting", name, nft.JumpBy("ports"))
	own := func(set string, load nft.Expr, otherwise string) nft.Expr {
		return nft.Seq(name, load, nft.NotInSet(set, nft.R0), nft.Goto(otherwise))
	}
	b.Rule("guard", own("macs", nft.Link(6, 6, nft.Reg(4)), "forged"))
	guardTags(b)
	b.Rule("guard", carries(unix.ETH_P_ARP), nft.Goto("sender"))
	b.Rule("guard", carries(unix.ETH_P_IP), nft.Goto("from4"))
	b.Rule("guard", carries(unix.ETH_P_IPV6), nft.Goto("from6"))
	// RFC 826: types and lengths, then the sender's MAC at 8 and address at 14.
	b.Rule("sender", nft.Network(0, 6, nft.R0), nft.IsNot(nft.R0, 0, 1, 8, 0, 6, 4), nft.Goto("forged"))
	b.Rule("sender", carries(unix.ETH_P_ARP), own("macs", nft.Network(8, 6, nft.Reg(4)), "forged"))
	b.Rule("sender", carries(unix.ETH_P_ARP), own("arp4", nft.Network(arpSender, 4, nft.Reg(4)), "further"))
	b.Rule("from4", carries(unix.ETH_P_IP), own("arp4", nft.Network(nft.IPv4.Source, 4, nft.Reg(4)), "further"))
	for _, kind := range []byte{routerAdvert, routerRedirect} {
		b.Rule("from6", families[1].icmpIs(kind), nft.Goto("forged"))
	}
	b.Rule("from6", carries(unix.ETH_P_IPV6), own("addrs6", nft.Network(nft.IPv6.Source, 16, nft.Reg(4)), "further"))
	b.Rule("further", name, nft.JumpBy("allowed"))
	b.Rule("further", nft.Goto("forged"))
	guardForged(b)
}

// vlanTags are the EtherTypes of tagged frames.
var vlanTags = []uint16{unix.ETH_P_8021Q, unix.ETH_P_8021AD}

// guardTags drops frames with two VLAN tags. It reads the frame's bytes, because newer kernels report the protocol after both tags.
func guardTags(b *nft.Batch) {
	for _, outer := range vlanTags {
		for _, inner := range vlanTags {
			b.Rule("guard", nft.EtherType(outer), nft.Link(16, 2, nft.R0), nft.Is(nft.R0, nft.U16(inner)...), nft.Goto("forged"))
		}
	}
}

// Types of neighbour discovery messages (RFC 4861, section 4).
const routerAdvert, neighbourAsk, neighbourAdvert, routerRedirect = 134, 135, 136, 137

// guardNeighbours adds a port's rules for neighbour discovery. The target is at byte 8 and the first option at 24. They use no sets, because
// the command nft knows no types for these fields.
func guardNeighbours(b *nft.Batch, chain string, g *guard) {
	v6 := families[1]
	message := func(kind byte) nft.Expr { return nft.Seq(v6.typed(), v6.icmpIs(kind)) }
	for kind, option := range map[byte]byte{neighbourAsk: 1, neighbourAdvert: 2} {
		b.Rule(chain, message(kind), nft.Transport(24, 1, nft.R0), nft.Is(nft.R0, option),
			nft.Transport(26, 6, nft.R0), nft.IsNot(nft.R0, g.mac[:]...), nft.Goto("forged"))
	}
	target := nft.Seq(message(neighbourAdvert), nft.Transport(8, 16, nft.R0))
	for _, a := range g.addrs {
		if a.Is6() && !a.IsUnspecified() {
			b.Rule(chain, target, nft.Is(nft.R0, a.AsSlice()...), nft.Goto("guard"))
		}
	}
	for _, p := range g.allowed {
		if p.Addr().Is6() {
			b.Rule(chain, target, nft.Mask(nft.R0, net.CIDRMask(p.Bits(), 128)...), nft.Is(nft.R0, p.Addr().AsSlice()...), nft.Goto("guard"))
		}
	}
	b.Rule(chain, target, nft.IsNot(nft.R0, netip.IPv6Unspecified().AsSlice()...), nft.Goto("forged"))
}

// Spoofed returns the number of frames that the guards have dropped, in all segments.
func (fw *Firewall) Spoofed() uint64 {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	var n uint64
	for _, s := range fw.segments {
		n += s.Spoofed()
	}
	if len(fw.guards) == 0 {
		return n
	}
	counters, err := nft.Counters(fw.ns, fw.guardTable())
	if err != nil {
		fw.log.Debug("cannot read the guard's counter", "err", err)
	}
	return n + counters["spoofed"].Packets
}

// repairGuards rewrites the table if it is incomplete or another program has changed its elements. It removes a table that is not wanted.
func (fw *Firewall) repairGuards(tampered bool) error {
	if len(fw.guards) == 0 && fw.guarding {
		return fw.writeGuards()
	}
	if len(fw.guards) == 0 {
		return nil
	}
	b := fw.guardTable().Batch()
	fw.guardBatch(b)
	if intact, err := nft.Intact(fw.ns, b); err != nil || intact && !tampered {
		return err
	}
	fw.log.Info("rewriting the table that guards container ports")
	_ = fw.writeGuards() // it reports its failure, and keeps trying
	return nil
}
