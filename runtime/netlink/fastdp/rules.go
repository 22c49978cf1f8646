package fastdp

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/encryption/xfrm"
	"weave.example/weave/runtime/netlink/nft"
)

// Tables returns the nftables tables of a bridge's kernel path.
func Tables(bridge string) []nft.Table {
	return append(senderTables(bridge), guardTable(bridge), scopeTable(bridge), xfrm.Table(bridge))
}

// RepairFastRules rewrites those of the Tables that another program has changed, and removes those that are not wanted.
func (d *Devices) RepairFastRules() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.rules.removed { // a saved ruleset may have brought them back
		d.stopGuard()
	} else if d.meters == 0 {
		d.removeMeter()
	}
	return errors.Join(d.repairGuard(), d.repairScope(), d.RepairIPsecRules())
}

// ruleState is the desired state of the kernel path's tables. They are rewritten from it after a flush.
type ruleState struct {
	port      int  // UDP; 0 while there is no kernel path
	guarded   bool // the guard table is wanted
	tracked   bool // the host tracks connections, or did so earlier
	noNotrack bool // the kernel refuses notrack
	noSenders bool // the kernel cannot tell weave's devices from other senders
	allowed   []netip.Addr
	pins      []runtime.Pin
	scoped    bool // the scope table is wanted
	removed   bool // no table is wanted, not even that of an earlier daemon
}

// guardTable returns the table that restricts who may send VXLAN. Like the devices, it outlives the daemon:
//
//	table inet weave-fastdp {
//		set on4 { type ipv4_addr; elements = { the peers on this path or being probed } }
//		set on6 { type ipv6_addr; ... }
//		chain input {
//			type filter hook input priority raw; policy accept;
//			meta nfproto ipv4 udp dport 6784 ip saddr != @on4 counter drop
//			meta nfproto ipv6 udp dport 6784 ip6 saddr != @on6 counter drop
//		}
//		chain postrouting {
//			type filter hook postrouting priority srcnat + 100; policy accept;
//			iifname "weave-vx*" accept
//			udp dport 6784 udp sport 6783 meta skuid 0 accept
//			udp dport 6784 meta skuid >= 0 counter drop
//			udp dport 6784 fib saddr type local counter drop
//		}
//		chain prerouting {                                     only if the host has peers; likewise for IPv6
//			type filter hook prerouting priority raw; policy accept;
//			meta iifkind "bridge" udp dport 6784 ip saddr @on4 fib saddr . iif oif missing counter drop
//			udp dport 6784 ip saddr @on4 notrack accept        only if it also tracks connections
//		}
//		chain output {                                         likewise
//			type filter hook output priority raw; policy accept;
//			udp dport 6784 ip daddr @on4 notrack accept
//		}
//		chain pinned {                                         only with trusted subnets, see runtime.Pin
//			type filter hook output priority raw; policy accept;
//			udp dport 6784 ip daddr 10.0.0.0/24 oifname != "eth1" counter drop
//			udp dport 6784 ip daddr 10.0.0.0/24 accept
//		}
//	}
//
// Peers trust this host's address, and IPsec encrypts whatever the host sends to their port. The chain postrouting therefore lets only the
// VXLAN devices send there, and the daemon, because NAT may have given a peer that port. It names no destination, because a peer listens on
// all of its addresses. It reads no payload, because a sender can hide a datagram behind another one with UDP_SEGMENT. Packets that the
// host routes or bridges for other machines pass, unless a container on a bridge has forged a peer's address.
//
// If the host has any NAT, as for services and published ports, the kernel tracks connections. VXLAN gives each container flow its own
// source port, so each would take a useless entry.
//
// The table does not authenticate senders. If hosts on the underlay can spoof addresses, the network needs a password; clear text then goes
// only to trusted subnets.
func guardTable(bridge string) nft.Table {
	return nft.Table{Family: nft.FamilyInet, Name: bridge + "-fastdp"}
}

// guardChain is a base chain of the guard table.
type guardChain struct {
	name  string
	hook  nft.Hook
	rules []nft.Expr
}

func (g guardChain) addTo(b *nft.Batch) {
	b.AddBaseChain(g.name, g.hook)
	for _, rule := range g.rules {
		b.Rule(g.name, rule)
	}
}

// guardChains returns the chains that the guard table needs and the kernel supports.
func (d *Devices) guardChains() []guardChain {
	s, port := &d.rules, uint16(d.rules.port)
	raw := func(hook uint32) nft.Hook { return nft.Hook{Num: hook, Priority: nft.PriorityRaw} }
	var input, prerouting, output []nft.Expr
	for _, ip := range nft.IPs {
		from, to, peers := ip.UDPPeer(port, true), ip.UDPPeer(port, false), "on"+ip.Suffix
		input = append(input, nft.Seq(from, nft.NotInSet(peers, nft.R0), nft.Count(), nft.Drop()))
		if len(s.allowed) > 0 && !s.noSenders {
			prerouting = append(prerouting, nft.Seq(nft.FromKind("bridge"), from, nft.InSet(peers, nft.R0), nft.NoWayBack(), nft.Count(), nft.Drop()))
		}
		if len(s.allowed) > 0 && s.tracked && !s.noNotrack {
			prerouting = append(prerouting, nft.Seq(from, nft.InSet(peers, nft.R0), nft.NoTrack(), nft.Accept()))
			output = append(output, nft.Seq(to, nft.InSet(peers, nft.R0), nft.NoTrack(), nft.Accept()))
		}
	}
	return slices.DeleteFunc([]guardChain{
		{"input", raw(nft.Input), input},
		{"prerouting", raw(nft.Prerouting), prerouting},
		{"output", raw(nft.Output), output},
		{"pinned", raw(nft.Output), s.pinRules()},
		d.senderChain(),
	}, func(c guardChain) bool { return len(c.rules) == 0 })
}

// senderChain returns the chain about this host's senders. It has no rules if the kernel does not support them.
func (d *Devices) senderChain() guardChain {
	g := guardChain{name: "postrouting", hook: nft.Hook{Num: nft.Postrouting, Priority: nft.PrioritySNAT + 100}}
	if d.rules.noSenders {
		return g
	}
	port := uint16(d.rules.port)
	other := nft.Seq(nft.Proto(unix.IPPROTO_UDP), nft.DestPort(port))
	daemon := nft.Seq(nft.Transport(0, 2, nft.R0), nft.Is(nft.R0, nft.U16(port-1)...), nft.MetaIs(unix.NFT_META_SKUID, nft.Native32(uint32(os.Geteuid()))...))
	g.rules = []nft.Expr{
		nft.Seq(nft.MetaIs(unix.NFT_META_IIFNAME, []byte(DevicePrefix(d.bridge))...), nft.Accept()),
		nft.Seq(other, daemon, nft.Accept()),
		nft.Seq(other, nft.FromSocket(), nft.Count(), nft.Drop()),
		nft.Seq(other, nft.FromOwnAddress(), nft.Count(), nft.Drop()),
	}
	return g
}

// namesSender reports whether the kernel tells the hook postrouting which device a packet came from.
func namesSender() bool { return linuxFrom(5, 5) }

// linuxFrom reports whether the kernel has at least this version.
func linuxFrom(wantMajor, wantMinor int) bool {
	var u unix.Utsname
	var major, minor int
	if unix.Uname(&u) == nil {
		_, _ = fmt.Sscanf(unix.ByteSliceToString(u.Release[:]), "%d.%d", &major, &minor)
	}
	return major > wantMajor || major == wantMajor && minor >= wantMinor
}

// admitSenders leaves out the rules about this host's senders, which the kernel does not support.
func (d *Devices) admitSenders(why string) {
	d.rules.noSenders = true
	failure.Note(d.log, errors.New(why), sendersAdmitted)
}

const sendersAdmitted = "users and containers of this host can forge frames on the kernel path: upgrade the kernel, or launch with --no-fastdp"

// startGuard creates the guard table or adopts that of an earlier daemon. The peers in an adopted table stay allowed.
func (d *Devices) startGuard() error {
	d.removeMeter() // a daemon that crashed may have left it
	d.rules.guarded, d.rules.removed = true, false
	d.rules.tracked = d.ns.TracksConnections()
	if !namesSender() {
		d.admitSenders("Linux 5.5 is needed")
	}
	seen, err := d.readGuard()
	if err != nil {
		return err
	}
	if seen.exists {
		d.rules.allowed = seen.allowed
	}
	if seen.intact {
		return nil
	}
	return d.writeGuard()
}

// stopGuard removes the tables of the guard, the senders and the scope. A kernel without nf_tables has none.
func (d *Devices) stopGuard() {
	d.rules = ruleState{removed: true}
	failure.Note(d.log, nil, sendersAdmitted)
	d.removeMeter()
	if err := errors.Join(d.unlockSenders(), nft.Remove(d.ns, scopeTable(d.bridge)), nft.Remove(d.ns, guardTable(d.bridge))); err != nil {
		d.log.Debug("cannot remove the kernel path's rules", "err", err)
	}
}

// guardSeen is the guard table as the kernel has it.
type guardSeen struct {
	exists  bool
	intact  bool // all chains and sets exist, and the rules are as wanted
	allowed []netip.Addr
}

func (d *Devices) readGuard() (seen guardSeen, err error) {
	conn, err := nft.Open(d.ns)
	if err != nil {
		return seen, err
	}
	defer conn.Close()
	chains, err := conn.Chains(nft.FamilyInet)
	if err != nil {
		return seen, fmt.Errorf("%w (nf_tables is needed)", err)
	}
	table := guardTable(d.bridge)
	seen.intact = true
	for _, g := range d.guardChains() {
		if !slices.ContainsFunc(chains, func(c *nftables.Chain) bool { return c.Table.Name == table.Name && c.Name == g.name }) {
			seen.intact = false
			continue
		}
		seen.exists = true
		rules, err := conn.Rules(table, g.name)
		if err != nil {
			return seen, err
		}
		seen.intact = seen.intact && nft.Equal(rules, g.rules)
	}
	if seen.exists {
		seen.allowed, err = conn.Addrs(table, "on")
		seen.intact = seen.intact && err == nil
	}
	return seen, nil
}

// repairGuard rewrites the guard table if it is not as wanted.
func (d *Devices) repairGuard() error {
	if !d.rules.guarded {
		return nil
	}
	d.rules.tracked = d.rules.tracked || d.ns.TracksConnections()
	seen, err := d.readGuard()
	if err != nil {
		return err
	}
	slices.SortFunc(seen.allowed, netip.Addr.Compare)
	if seen.intact && slices.Equal(seen.allowed, slices.SortedFunc(slices.Values(d.rules.allowed), netip.Addr.Compare)) {
		return nil
	}
	d.log.Info("restored the kernel path's rules")
	return d.writeGuard()
}

// writeGuard replaces the guard table atomically. If the kernel lacks an expression, it tries again without the rules that need it.
func (d *Devices) writeGuard() error {
	b := guardTable(d.bridge).Batch()
	b.DropTable()
	b.AddTable()
	b.AddAddrSets("on", d.rules.allowed)
	for _, g := range d.guardChains() {
		g.addTo(b)
	}
	conn, err := nft.Open(d.ns)
	if err != nil {
		return err
	}
	defer conn.Close()
	switch err = conn.Commit(b); {
	case err == nil:
		return nil
	case d.rules.tracked && !d.rules.noNotrack:
		d.rules.noNotrack = true
	case !d.rules.noSenders && errors.Is(err, unix.ENOENT):
		d.rules.noNotrack = false
		d.admitSenders("the module nft_fib_inet is needed")
	default:
		return err
	}
	return d.writeGuard()
}

// scopeTable returns the table that keeps ARP for service addresses off the kernel path. These addresses are the same on every host.
// Without ARP, no packet to them takes the path either. stack.Switch.HostOnly does the same in user space.
//
//	table bridge weave-service {
//		chain prerouting  { type filter hook prerouting priority -310; meta protocol arp iifname "weave-vx*" goto about }
//		chain postrouting { type filter hook postrouting priority -310; meta protocol arp oifname "weave-vx*" goto about }
//		chain about { arp saddr ip 169.254.64.0/18 drop; arp daddr ip 169.254.64.0/18 drop }
//	}
func scopeTable(bridge string) nft.Table {
	return nft.Table{Family: nft.FamilyBridge, Name: bridge + "-service"}
}

// startScope creates the scope table. If that fails, containers may query another host's name server, which knows the same names.
func (d *Devices) startScope() {
	d.rules.scoped = true
	if err := d.repairScope(); err != nil {
		d.rules.scoped = false
		d.log.Info("cannot write the nf_tables rules that keep DNS queries local; containers may reach the name servers of other hosts", "err", err)
	}
}

// repairScope rewrites the scope table if it is wanted and incomplete.
func (d *Devices) repairScope() error {
	if !d.rules.scoped {
		return nil
	}
	b := scopeTable(d.bridge).Batch()
	b.DropTable()
	b.AddTable()
	b.AddChain("about")
	for _, offset := range []uint32{14, 24} { // sender and target address (RFC 826)
		b.Rule("about", nft.Subnet(unix.NFT_CMP_EQ, offset, runtime.ServiceRange()), nft.Drop())
	}
	chain := func(name string, hook, device uint32) {
		b.AddBaseChain(name, nft.Hook{Num: hook, Priority: nft.PriorityFirst})
		b.Rule(name, nft.MetaIs(unix.NFT_META_PROTOCOL, nft.U16(unix.ETH_P_ARP)...),
			nft.MetaIs(device, []byte(DevicePrefix(d.bridge))...), nft.Goto("about"))
	}
	chain("prerouting", nft.Prerouting, unix.NFT_META_IIFNAME)
	chain("postrouting", nft.Postrouting, unix.NFT_META_OIFNAME)
	if intact, err := nft.Intact(d.ns, b); intact || err != nil {
		return err
	}
	return nft.Commit(d.ns, b)
}
