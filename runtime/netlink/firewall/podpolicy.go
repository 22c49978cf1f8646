package firewall

import (
	"errors"
	"fmt"
	"slices"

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
//	       └► known4, and on as in policyprogram.go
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
			fw.pods[t] = &policyTable{podTable: t, fw: fw, log: fw.log.With("policy", name), fallbacks: fw.policy.fallbacks}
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
	for _, f := range p.families() {
		match := nft.EtherType(f.etherType)
		if p.routed {
			match = f.Match()
		}
		c := f.set("about")
		p.rule("forward", match, nft.Goto(c))
		p.rule(c, f.typed(), nft.Network(f.Source, f.Size, nft.R0), nft.Network(f.Dest, f.Size, nft.Reg(f.Size/4)),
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
