package firewall

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/nft"
)

// inetIngress is NF_INET_INGRESS (include/uapi/linux/netfilter.h).
const inetIngress = 5

// findForeign names the first rule of another program in which finds returns a part, or returns "". It searches the rules that bridged
// frames can reach from the base chains that enters selects. It reports a failure as if it were such a rule.
func (fw *Firewall) findForeign(enters func(*nftables.Chain) bool, finds func(nft.Table, []nft.RawExpr) string) string {
	conn, err := nft.Open(fw.ns)
	if err != nil {
		return err.Error()
	}
	defer conn.Close()
	chains, err := conn.Chains(nft.FamilyAny)
	if err != nil {
		return err.Error()
	}
	entries, regular := map[nft.Table][]string{}, map[nft.Table][]string{}
	byPort := map[nft.Table]bool{} // its rules see the bridge's ports as their interfaces
	for _, c := range chains {
		switch t := tableOf(c); {
		case fw.owns(t) || t == fw.redirectTable():
		case c.Hooknum == nil:
			regular[t] = append(regular[t], c.Name)
		case enters(c):
			_, isIP := foreignFamilies[t.Family]
			entries[t], byPort[t] = append(entries[t], c.Name), byPort[t] || !isIP || *c.Hooknum == inetIngress
		}
	}
	for _, t := range slices.SortedFunc(maps.Keys(entries), nft.Table.Compare) {
		for reached, i := entries[t], 0; i < len(reached); i++ {
			rules, err := conn.RawRules(t, reached[i])
			if err != nil {
				return err.Error()
			}
			if !byPort[t] {
				rules = fw.bridgedPass(rules)
			}
			for _, r := range rules {
				if part := finds(t, r); part != "" {
					return fmt.Sprintf("chain %s of the nftables table %s has a rule with %s", reached[i], t.Name, part)
				}
				for _, next := range leadsTo(r, regular[t]) {
					if !slices.Contains(reached, next) {
						reached = append(reached, next)
					}
				}
			}
		}
	}
	return ""
}

// bridgedPass returns the rules of a chain that packets from the bridge to the bridge may match. It leaves out those for other interfaces,
// and those behind a rule that accepts all packets from and to the bridge.
func (fw *Firewall) bridgedPass(rules [][]nft.RawExpr) (out [][]nft.RawExpr) {
	for _, rule := range rules {
		may, must, tests := true, true, 0
		for i := 0; i < len(rule); i++ {
			if name, ok := interfaceTest(rule[i:]); ok {
				may, tests = may && bytes.HasPrefix(nft.IfName(fw.bridge), name), tests+1
				i++
			} else if e := rule[i]; e.Accepts() && may && must && tests == 2 {
				return out
			} else if part := partName(e); part != "counter" && part != "comment" {
				must = false
			}
		}
		if may {
			out = append(out, rule)
		}
	}
	return out
}

// interfaceTest returns what an interface's name must begin with, if the first two expressions test that.
func interfaceTest(list []nft.RawExpr) (name []byte, ok bool) {
	if len(list) < 2 || list[0].Name != "meta" || list[1].Name != "cmp" || list[1].Number(unix.NFTA_CMP_OP) != unix.NFT_CMP_EQ {
		return nil, false
	}
	key := list[0].Number(unix.NFTA_META_KEY)
	return list[1].Value(unix.NFTA_CMP_DATA), key == unix.NFT_META_IIFNAME || key == unix.NFT_META_OIFNAME
}

// leadsTo returns the chains that a rule may continue in. A verdict map may name any of all.
func leadsTo(rule []nft.RawExpr, all []string) []string {
	for _, e := range rule {
		if e.Name == "lookup" && e.Has(unix.NFTA_LOOKUP_DREG) && e.Number(unix.NFTA_LOOKUP_DREG) == unix.NFT_REG_VERDICT {
			return all
		}
		if chain := e.Chain(); chain != "" {
			return []string{chain}
		}
	}
	return nil
}

// partName returns the name of an expression, or of the match or target of iptables in it.
func partName(e nft.RawExpr) string {
	switch e.Name {
	case "match":
		return e.Text(unix.NFTA_MATCH_NAME)
	case "target":
		return e.Text(unix.NFTA_TARGET_NAME)
	}
	return e.Name
}
