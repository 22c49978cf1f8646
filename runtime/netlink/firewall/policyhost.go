package firewall

import (
	"net/netip"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// With net.bridge.bridge-nf-call-iptables, the host's NAT changes a packet for the host before the bridge's input hook. The reply to a
// masqueraded connection then has the outside client's address, and a packet for an imported service that of its target. Packets for the
// bridge's MAC address are therefore judged earlier, as they were sent, and marked with the priority judged:
//
//	prerouting   frames to the bridge's MAC address
//	  └► host    marks them, and judges them as the other hooks would
//	input        accepts marked frames
//	forward      a marked frame is a hairpin: the host's NAT has sent it back to the bridge
//	  └► turned  judges it by whether the host may reach the target (reach4); after another program's NAT, as it is
//
// The target of such a hairpin connection replies to the host, whose request no hook has seen. The set turned4 therefore holds these
// targets. Their replies are judged in forward, where they have the client's address again. led4 holds the flows as forward sees them.
const judged = 0x57650001 // begins with "We"; nothing else sets a priority between these hooks

// served is the target of a forwarded port.
type served struct {
	proto byte
	at    netip.AddrPort
}

func (s served) family() *family { return familyOf(s.at.Addr()) }

// element returns the target's element in the reach map.
func (s served) element(allowed bool) nft.Element {
	e := nft.Element{Key: append(s.at.Addr().AsSlice(), serviceBytes(s.proto, s.at.Port())...), Chain: s.family().set("barred")}
	if allowed {
		e.Chain = s.family().set("reached")
	}
	return e
}

// serviceKey loads a packet's destination address, protocol and port, or with back those of its source.
func (f *family) serviceKey(back bool) nft.Expr {
	at, port := f.Dest, uint32(2)
	if back {
		at, port = f.Source, 0
	}
	return nft.Seq(f.typed(), nft.Network(at, f.Size, nft.R0), nft.L4Proto(nft.Reg(f.Size/4)), nft.Transport(port, 2, nft.Reg(f.Size/4+1)))
}

// reachMap returns the map from the targets of forwarded ports to their verdicts.
func (f *family) reachMap() nft.Set {
	return nft.Set{Name: f.set("reach"), KeyType: nft.Concat(f.Type, nft.TypeProto, nft.TypePort), KeyLen: f.Size + 8, Flags: unix.NFT_SET_MAP}
}

// host judges packets for the host before its NAT changes them.
func (p *program) host() {
	mac := p.fw.bridgeMAC()
	p.rule("prerouting", nft.Link(0, 6, nft.R0), nft.Is(nft.R0, mac[:]...), nft.Goto("host"))
	p.rule("host", nft.SetPriority(judged))
	p.entry("host")
	p.rule("input", isJudged(), nft.SetPriority(0), nft.Accept())
	p.rule("forward", isJudged(), nft.Goto("turned"))
	p.rule("turned", nft.SetPriority(0))
	for _, f := range families {
		p.rule("turned", nft.EtherType(f.etherType), nft.Goto(f.set("turned")))
		c := f.set("reached")
		p.rule(c, f.key(true), nft.InSet(f.set("led"), nft.R0), nft.Goto(f.set("answer")))
		p.rule(c, nft.Goto(f.set("allowed")))
		c = f.set("barred")
		p.rule(c, nft.CountIn(countDefault), f.key(true), nft.InSet(f.set("led"), nft.R0), nft.Goto(f.set("refuse")))
		p.rule(c, nft.Goto(f.set("denied")))
	}
}

// hairpins records a packet that the host's NAT has sent back to the bridge, and judges it.
func (p *program) hairpins(f *family) {
	c := f.set("turned")
	p.rule(c, f.serviceKey(false), nft.Change(nft.SetUpdate, f.set("turned"), flowTCP))
	led := f.set("led")
	unclosed := nft.Seq(f.key(true), nft.NotInSet(f.set("half"), nft.R0)) // by the server; see closing
	p.rule(c, f.tcpFlags(tcpSYN, true), f.key(false), expire(led, flowSynSent))
	p.rule(c, f.tcpFlags(tcpSYN, false), unclosed, f.key(false), nft.Change(nft.SetUpdate, led, flowTCP))
	p.rule(c, f.notTCP(), f.key(false), nft.Change(nft.SetUpdate, led, flowNew))
	p.rule(c, f.key(false), nft.InSet(p.current(f, "fast"), nft.R0), nft.Goto(f.set("known")))
	p.rule(c, f.serviceKey(false), nft.JumpBy(f.set("reach")))
	p.rule(c, nft.Goto(f.set("known")))
}

func isJudged() nft.Expr {
	return nft.MetaIs(unix.NFT_META_PRIORITY, nft.Native32(judged)...)
}

// hairpinReplies defers replies and ICMP errors from the target of a hairpin connection to the hooks after the host's NAT, if they belong
// to none of the host's own flows.
func (p *program) hairpinReplies(f *family, c string) {
	later := nft.Seq(nft.InSet(f.set("turned"), nft.R0), nft.SetPriority(0), nft.Accept())
	p.rule(c, isJudged(), f.serviceKey(true), later)
	for _, kind := range f.errorTypes {
		about := nft.Seq(
			nft.Transport(errorHead+f.Dest, f.Size, nft.R0), nft.Transport(errorHead+f.innerProto, 1, nft.Reg(f.Size/4)),
			nft.Transport(errorHead+f.inner+2, 2, nft.Reg(f.Size/4+1)),
		)
		p.rule(c, isJudged(), f.icmpIs(kind), f.plainInside(), nft.Unsaved(), about, later)
	}
}

// recheckHairpin judges a reply in a hairpin connection by whether the host may still reach the target. The rules between client and target
// do not apply.
func (p *program) recheckHairpin(f *family, c string) {
	p.rule(c, f.key(true), nft.InSet(f.set("led"), nft.R0), f.serviceKey(true), nft.JumpBy(f.set("reach")))
}

// skipOtherBridges accepts the frames of other bridges, such as Docker's or another daemon's.
func (p *program) skipOtherBridges(chain string) {
	p.rule(chain, p.fw.otherBridge(chain, p.byName), nft.Accept())
}

// otherBridge matches those frames in a base chain. With byName it matches the names of the ports, for a kernel that cannot match the bridge.
func (fw *Firewall) otherBridge(chain string, byName bool) nft.Expr {
	bridge, ports := uint32(unix.NFT_META_BRI_IIFNAME), []uint32{unix.NFT_META_IIFNAME}
	switch chain {
	case "forward":
		ports = append(ports, unix.NFT_META_OIFNAME)
	case "output":
		bridge, ports = unix.NFT_META_BRI_OIFNAME, []uint32{unix.NFT_META_OIFNAME}
	}
	match := nft.MetaIsNot(bridge, nft.IfName(fw.bridge)...)
	if byName {
		match = nil
		for _, key := range ports {
			match = nft.Seq(match, nft.MetaIsNot(key, []byte(runtime.HostPrefix)...), nft.IsNot(nft.R0, []byte(fw.bridge+"-")...))
		}
	}
	return match
}

// reachable returns the targets of forwarded ports, and whether the policy lets the host reach each from its exposed address.
func (t *policyTable) reachable(w *written) map[served]bool {
	out := map[served]bool{}
	if t.ofPods() { // the policies of pods do not restrict the host
		return out
	}
	member := func(side int, a netip.Addr) bool {
		_, is := w.members[memberID{w.numbers[side], a}]
		return is
	}
	for _, f := range t.fw.forwardings {
		proto := protoNumber(f.Proto)
		for _, to := range f.Targets {
			for _, e := range t.fw.exposed {
				if e.Prefix.Masked().Contains(to.Addr()) {
					out[served{proto, to}] = t.policy.Allows(e.Prefix.Addr(), to, proto, member)
				}
			}
		}
	}
	return out
}

// setReach records which ports the host may reach now, and adds the difference to a batch.
func (w *written) setReach(b *nft.Batch, now map[served]bool) {
	reachDifference(b, w.reach, now)
	w.reach = now
}

func reachDifference(b *nft.Batch, was, now map[served]bool) {
	apply := func(write func(string, ...nft.Element), list, except map[served]bool) {
		for s, allowed := range list {
			if other, there := except[s]; !there || other != allowed {
				write(s.family().set("reach"), s.element(allowed))
			}
		}
	}
	apply(b.DelElements, was, now)
	apply(b.AddElements, now, was)
}

// updateReach adapts the reach maps to a change of the forwarded ports or of the host's addresses.
func (t *policyTable) updateReach() error {
	if t.policy == nil || t.written == nil {
		return nil
	}
	b := t.table().Batch()
	if t.written.setReach(b, t.reachable(t.written)); t.fw.commit(b) != nil { // another program has changed the table
		return t.rewrite()
	}
	return nil
}

// bridgeMAC returns the bridge's MAC address, or zero while there is no bridge.
func (fw *Firewall) bridgeMAC() (mac runtime.MAC) {
	if link, err := fw.ns.LinkByName(fw.bridge); err == nil && link.Type() == "bridge" {
		copy(mac[:], link.Attrs().HardwareAddr)
	}
	return mac
}
