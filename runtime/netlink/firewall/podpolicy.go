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

// Policies of pods are tables beside that of the network's policy, made in the same way. A packet has to pass all of them:
//
//	table bridge weave-egress    forward: what this host's pods send to others on the bridge
//	table bridge weave-ingress   forward: what they receive from there
//	table inet weave-egress      forward: what they send by way of the host, behind the NAT that turns a service into a pod or a server
//	table inet weave-ingress     forward: what they receive by way of the host, before its NAT hides who asks
//
// What the host itself sends to its pods, and what they send to it, passes neither hook: a node always reaches its pods.
//
//	forward
//	  └► about4    from a pod to itself, as by a service: pass
//	       └► known4, and on as in policyprogram.go; podpolicyolder.go has connections that are older than the table
//
// Each has its own memory of flows: that one of them knows a flow says nothing of the others. It tracks the flows of all pods, as a later
// policy may select any of them.
type podTable struct {
	suffix string // none: this is no such table
	routed bool   // of the family inet
}

// PodPolicies are the two that a packet has to pass.
var PodPolicies = []string{"ingress", "egress"}

// SetPodPolicy holds what pods send or receive against a policy, one of PodPolicies; nil takes it away. Policy.About has the pods that it is
// about. The rest is as with SetPolicy.
func (fw *Firewall) SetPodPolicy(name string, p *runtime.Policy) error {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	var errs []error
	for _, t := range fw.podTables(name) {
		errs = append(errs, t.set(clonePolicy(p)))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("pods' %s: set policy: %w", name, err)
	}
	return nil
}

// ChangePodMembers tells which members of the policy's sides came and went.
func (fw *Firewall) ChangePodMembers(name string, list []runtime.PolicyChange) error {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	var errs []error
	for _, t := range fw.podTables(name) {
		errs = append(errs, t.changeMembers(list))
	}
	return errors.Join(errs...)
}

// PodPolicyCounts are the counters of one of PodPolicies, as PolicyCounts has them.
func (fw *Firewall) PodPolicyCounts(name string) (map[string]runtime.PolicyCount, error) {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	sum := map[string]runtime.PolicyCount{}
	var errs []error
	for _, t := range fw.podTables(name) {
		errs = append(errs, t.addCounts(sum))
	}
	return sum, errors.Join(errs...)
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

// isPodTable tells tables of pods' policies.
func (fw *Firewall) isPodTable(table string) bool {
	for _, name := range PodPolicies {
		if table == fw.bridge+"-"+name {
			return true
		}
	}
	return false
}

// selves has the pods that a policy is about as pairs of an address with itself: the kernel compares no two parts of a packet.
func (f *family) selves() nft.Set {
	return nft.Set{Name: f.set("selves"), KeyType: nft.Concat(f.Type, f.Type), KeyLen: 2 * f.Size}
}

// itself is the element of that set.
func (m memberID) itself() nft.Element {
	return nft.Element{Key: append(m.addr.AsSlice(), m.addr.AsSlice()...)}
}

// podHooks is where packets come to a table of pods' policies.
func (p *program) podHooks() {
	if p.routed {
		p.rule("forward", nft.MetaIsNot(unix.NFT_META_IIFNAME, nft.IfName(p.bridge)...),
			nft.MetaIsNot(unix.NFT_META_OIFNAME, nft.IfName(p.bridge)...), nft.Accept())
	} else {
		p.skipOtherBridges("forward")
		for _, tag := range []uint16{unix.ETH_P_8021Q, unix.ETH_P_8021AD} {
			p.rule("forward", nft.EtherType(tag), nft.CountIn(countTagged), nft.Drop())
		}
	}
	for _, f := range families {
		match := nft.EtherType(f.etherType)
		if p.routed {
			match = f.Match()
		}
		c := f.set("about")
		p.rule("forward", match, nft.Goto(c))
		p.rule(c, nft.Network(f.Source, f.Size, nft.R0), nft.Network(f.Dest, f.Size, nft.Reg(f.Size/4)), nft.InSet(f.set("selves"), nft.R0), nft.Accept())
		for _, dest := range []bool{false, true} {
			for _, side := range p.side(variant{f, false}, p.policy.About, dest) {
				p.rule(c, side, nft.Goto(f.set("known")))
			}
		}
		p.rule(c, f.laterFragment(), nft.Accept()) // fragments of other pods may come in any order
		p.rule(c, nft.Goto(f.set("known")))
	}
}

// A table of pods' policies is made when the first policy comes, so it has not seen older connections begin. If it took an answer for the
// beginning of one, it would judge the connection the wrong way round. For a short time it therefore suspects an answer in an unknown packet
// to an ephemeral port from a lower one. The guess never lets a new connection or a datagram pass that the rules deny.
//
// The sets midway4 and inflight4 have the protocols of which this holds. Their elements expire in the kernel, also without a daemon.
const (
	midwayTime   = time.Minute // of TCP, whose connections may be idle
	inFlightTime = time.Second // of UDP and SCTP

	firstEphemeral = 1 << 15 // on Linux
)

// beginTracking starts those times, unless the table has been tracking connections before.
func (p *program) beginTracking(seen nft.Contents) {
	for _, f := range families {
		if f := f; !slices.Contains(seen.Sets, f.set("midway")) {
			p.AddElements(f.set("midway"), nft.Element{Key: []byte{unix.IPPROTO_TCP}})
			p.AddElements(f.set("inflight"), nft.Element{Key: []byte{unix.IPPROTO_UDP}}, nft.Element{Key: []byte{unix.IPPROTO_SCTP}})
		}
	}
}

// mayAnswer matches a packet to an ephemeral port from a lower one, while the set has its protocol.
func (f *family) mayAnswer(set string) nft.Expr {
	return nft.Seq(
		nft.L4Proto(f.spare()), nft.InSet(f.set(set), f.spare()),
		nft.Transport(0, 2, f.spare()), nft.Compare(unix.NFT_CMP_LT, f.spare(), nft.U16(firstEphemeral)...),
		nft.Transport(2, 2, f.spare()), nft.Compare(unix.NFT_CMP_GTE, f.spare(), nft.U16(firstEphemeral)...),
	)
}

// midway judges a segment of an unknown TCP connection as an answer, if the host's connection tracking or the ports say so. It notes the
// connection even if that is denied, so that retransmissions are still denied when the time is over.
func (p *program) midway(f *family, c string) {
	flows := f.set("flows")
	unknown := nft.Seq(f.tcpFlags(tcpACK, true), f.key(false), nft.NotInSet(flows, nft.R0))
	if p.routed { // the family bridge has no connection tracking in many kernels
		p.rule(c, unknown, isReply(f.spare()), nft.Goto(f.set("redo")))
	}
	p.rule(c, unknown, f.mayAnswer("midway"), f.key(true), nft.Change(nft.SetAdd, flows, flowTCP), nft.Goto(f.set("redo")))
}

// inFlight passes an allowed datagram that may be an answer, and begins no flow with it: its client would pass as the one who answers.
func (p *program) inFlight(f *family, c string) {
	p.rule(c, f.mayAnswer("inflight"), nft.Accept())
}

// isReply matches a packet that connection tracking sees in the reply direction.
func isReply(register uint32) nft.Expr {
	const reply = 1 // IP_CT_DIR_REPLY
	return nft.Seq(nft.Expr{&expr.Ct{Key: expr.CtKeyDIRECTION, Register: register}}, nft.Is(register, reply))
}
