package firewall

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// podTable identifies a table for the policies of pods. They are built like the network's policy, and a packet must pass all of them:
//
//	table bridge weave-egress    forward: from this host's pods, bridged
//	table bridge weave-ingress   forward: to this host's pods, bridged
//	table inet weave-egress      forward: from them, routed; after the DNAT of services
//	table inet weave-ingress     forward: to them, routed; before SNAT hides the client
//
// Traffic between the host and its pods passes neither hook, so a node always reaches its pods.
//
//	forward
//	  └► about4    accepts packets from a pod to itself, as through a service
//	       └► known4, and on as in policyprogram.go; see midwayTime for connections that are older than the table
//
// Each table tracks flows separately. It tracks those of all pods, because a later policy may select any of them.
type podTable struct {
	suffix string // "" for the network's policy
	routed bool   // the family is inet, not bridge
}

// PodPolicies are the names of the two policies of pods.
var PodPolicies = []string{"ingress", "egress"}

// SetPodPolicy is like SetPolicy for one of the PodPolicies. p.About is the side with the selected pods.
func (fw *Firewall) SetPodPolicy(name string, p *runtime.Policy) error {
	if err := fw.withPodTables(name, func(t *policyTable) error { return t.set(clonePolicy(p)) }); err != nil {
		return fmt.Errorf("pods' %s: set policy: %w", name, err)
	}
	return nil
}

// ChangePodMembers is like ChangeMembers for one of the PodPolicies.
func (fw *Firewall) ChangePodMembers(name string, list []runtime.PolicyChange) error {
	return fw.withPodTables(name, func(t *policyTable) error { return t.changeMembers(list) })
}

// PodPolicyCounts is like PolicyCounts for one of the PodPolicies.
func (fw *Firewall) PodPolicyCounts(name string) (map[string]runtime.PolicyCount, error) {
	sum := map[string]runtime.PolicyCount{}
	return sum, fw.withPodTables(name, func(t *policyTable) error { return t.addCounts(sum) })
}

// withPodTables takes the mutex and calls do for both tables of one of the PodPolicies.
func (fw *Firewall) withPodTables(name string, do func(*policyTable) error) error {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	tables := fw.podTables(name)
	return errors.Join(do(tables[0]), do(tables[1]))
}

// podTables returns the two tables of one of the PodPolicies.
func (fw *Firewall) podTables(name string) (out []*policyTable) {
	for _, routed := range []bool{false, true} {
		t := podTable{"-" + name, routed}
		if fw.pods[t] == nil {
			fw.pods[t] = &policyTable{podTable: t, fw: fw, log: fw.log.With("policy", name), plain: fw.policy.plain, byName: fw.policy.byName}
		}
		out = append(out, fw.pods[t])
	}
	return out
}

// ofPods reports whether the table enforces a policy of pods.
func (t podTable) ofPods() bool { return t.suffix != "" }

// isPodTable reports whether a table name belongs to one of the PodPolicies.
func (fw *Firewall) isPodTable(table string) bool {
	return slices.ContainsFunc(PodPolicies, func(name string) bool { return table == fw.bridge+"-"+name })
}

// selves returns the set that pairs each selected pod's address with itself. nftables cannot compare two fields of a packet directly.
func (f *family) selves() nft.Set {
	return nft.Set{Name: f.set("selves"), KeyType: nft.Concat(f.Type, f.Type), KeyLen: 2 * f.Size}
}

// itself returns the member's element in the set selves.
func (m memberID) itself() nft.Element {
	return nft.Element{Key: append(m.addr.AsSlice(), m.addr.AsSlice()...)}
}

// podHooks adds the rules by which packets enter a table for pods.
func (p *program) podHooks() {
	if p.routed {
		p.rule("forward", nft.MetaIsNot(unix.NFT_META_IIFNAME, nft.IfName(p.fw.bridge)...),
			nft.MetaIsNot(unix.NFT_META_OIFNAME, nft.IfName(p.fw.bridge)...), nft.Accept())
	} else {
		p.skipOtherBridges("forward")
		p.dropTagged("forward")
	}
	for _, f := range families {
		match := nft.EtherType(f.etherType)
		if p.routed {
			match = f.Match()
		}
		c := f.set("about")
		p.rule("forward", match, nft.Goto(c))
		p.rule(c, nft.Network(f.Source, f.Size, nft.R0), nft.Network(f.Dest, f.Size, nft.Reg(f.Size/4)),
			nft.InSet(f.set("selves"), nft.R0), nft.Accept())
		for _, dest := range []bool{false, true} {
			for _, side := range p.side(variant{f, false}, p.policy.About, dest) {
				p.rule(c, side, nft.Goto(f.set("known")))
			}
		}
		p.rule(c, f.laterFragment(), nft.Accept()) // fragments of other pods may come in any order
		p.rule(c, nft.Goto(f.set("known")))
	}
}

// A table for pods is created with the first policy, so it has missed the start of older connections. If it took a reply for a first
// packet, it would judge the connection in the wrong direction. For a short time it therefore treats an unknown packet from a low to an
// ephemeral port as a possible reply. This guess never admits a new connection or a datagram that the rules deny.
//
// The sets midway4 and inflight4 hold the protocols for which the guess applies. Their elements expire in the kernel, even without a
// daemon.
const (
	midwayTime   = time.Minute // for TCP, whose connections may be idle
	inFlightTime = time.Second // for UDP and SCTP
)

// beginTracking starts those periods, unless the table has tracked connections before.
func (p *program) beginTracking(seen nft.Contents) {
	for _, f := range families {
		if !slices.Contains(seen.Sets, f.set("midway")) {
			p.AddElements(f.set("midway"), nft.Element{Key: []byte{unix.IPPROTO_TCP}})
			p.AddElements(f.set("inflight"), nft.Element{Key: []byte{unix.IPPROTO_UDP}}, nft.Element{Key: []byte{unix.IPPROTO_SCTP}})
		}
	}
}

// mayAnswer matches a packet from a low to an ephemeral port, while the set contains its protocol.
func (f *family) mayAnswer(set string) nft.Expr {
	return nft.Seq(nft.L4Proto(f.spare()), nft.InSet(f.set(set), f.spare()), f.ephemeral(true))
}

// midway judges a segment of an unknown TCP connection as a reply if connection tracking or the ports suggest so. It records the connection
// even if that is denied, so that retransmissions are still denied after the period.
func (p *program) midway(f *family, c string) {
	flows := f.set("flows")
	unknown := nft.Seq(f.tcpFlags(tcpACK, true), f.key(false), nft.NotInSet(flows, nft.R0))
	if p.routed { // the family bridge has no connection tracking in many kernels
		p.rule(c, unknown, isReply(f.spare()), nft.Goto(f.set("redo")))
	}
	p.rule(c, unknown, f.mayAnswer("midway"), f.key(true), nft.Change(nft.SetAdd, flows, flowTCP), nft.Goto(f.set("redo")))
}

// isReply matches a packet that connection tracking sees in the reply direction.
func isReply(register uint32) nft.Expr {
	const reply = 1 // IP_CT_DIR_REPLY
	return nft.Seq(nft.Expr{&expr.Ct{Key: expr.CtKeyDIRECTION, Register: register}}, nft.Is(register, reply))
}
