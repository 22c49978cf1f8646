package netlink

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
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
func (h *Host) SetPodPolicy(name string, p *runtime.Policy) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	var errs []error
	for _, t := range h.podTables(name) {
		errs = append(errs, t.SetPolicy(copyOf(p)))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("pods' %s: %w", name, err)
	}
	return nil
}

// ChangePodMembers tells which members of the policy's sides came and went.
func (h *Host) ChangePodMembers(name string, list []runtime.PolicyChange) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	var errs []error
	for _, t := range h.podTables(name) {
		errs = append(errs, t.ChangeMembers(list))
	}
	return errors.Join(errs...)
}

// PodPolicyCounts are the counters of one of PodPolicies, as PolicyCounts has them.
func (h *Host) PodPolicyCounts(name string) (map[string]runtime.PolicyCount, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	sum := map[string]runtime.PolicyCount{}
	var errs []error
	for _, t := range h.podTables(name) {
		counts, err := t.PolicyCounts()
		errs = append(errs, err)
		for text, c := range counts {
			sum[text] = runtime.PolicyCount{Packets: sum[text].Packets + c.Packets, Bytes: sum[text].Bytes + c.Bytes}
		}
	}
	return sum, errors.Join(errs...)
}

// podTables are those of one policy. Each is written by a Host of its own, which has nothing else.
func (h *Host) podTables(name string) []*Host {
	if h.pods == nil {
		h.pods = map[podTable]*Host{}
	}
	var out []*Host
	for _, routed := range []bool{false, true} {
		t := podTable{"-" + name, routed}
		if h.pods[t] == nil {
			h.pods[t] = &Host{cfg: h.cfg, log: h.log.With(slog.String("policy", name)), space: h.space, bridgeTables: bridgeTables{podTable: t, writer: h, plain: h.plain, byName: h.byName}}
		}
		out = append(out, h.pods[t])
	}
	return out
}

// nfproto is the family of the tables that this Host writes.
func (t podTable) nfproto() byte {
	if t.routed {
		return unix.NFPROTO_INET
	}
	return unix.NFPROTO_BRIDGE
}

func (t podTable) tables() nftables.TableFamily { return nftables.TableFamily(t.nfproto()) }

// isPodTable tells tables of pods' policies.
func (h *Host) isPodTable(table string) bool {
	for _, name := range PodPolicies {
		if table == h.cfg.Bridge+"-"+name {
			return true
		}
	}
	return false
}

// selves has the pods that a policy is about as pairs of an address with itself: the kernel compares no two parts of a packet.
func (f *family) selves() setSpec {
	return setSpec{name: f.set("selves"), keyType: concat(f.nftType, f.nftType), keyLen: 2 * f.size}
}

// itself is the element of that set.
func (m memberID) itself() element {
	return element{key: append(m.addr.AsSlice(), m.addr.AsSlice()...)}
}

// podHooks is where packets come to a table of pods' policies.
func (p *program) podHooks() {
	if p.routed {
		p.rule("forward", meta(unix.NFT_META_IIFNAME, reg(0)), isNot(reg(0), ifname(p.bridge)...),
			meta(unix.NFT_META_OIFNAME, reg(0)), isNot(reg(0), ifname(p.bridge)...), pass())
	} else {
		p.elsewhere("forward")
		for _, tag := range []uint16{unix.ETH_P_8021Q, unix.ETH_P_8021AD} {
			p.rule("forward", link(12, 2, reg(0)), is(reg(0), u16(tag)...), countIn(countTagged), discard())
		}
	}
	for i := range families {
		f := &families[i]
		match := []expression{link(12, 2, reg(0)), is(reg(0), u16(f.etherType)...)}
		if p.routed {
			match = []expression{meta(unix.NFT_META_NFPROTO, reg(0)), is(reg(0), []byte{unix.NFPROTO_IPV4, unix.NFPROTO_IPV6}[i])}
		}
		c := f.set("about")
		p.rule("forward", then(match, goTo(c))...)
		p.rule(c, network(f.source, f.size, reg(0)), network(f.dest, f.size, reg(f.size/4)), inSet(f.set("selves"), reg(0)), pass())
		for _, dest := range []bool{false, true} {
			for _, side := range p.side(way{f, false}, p.policy.About, dest) {
				p.rule(c, then(side, goTo(f.set("known")))...)
			}
		}
		p.rule(c, then(f.nextPiece(), pass())...) // fragments of other pods may come in any order
		p.rule(c, goTo(f.set("known")))
	}
}
