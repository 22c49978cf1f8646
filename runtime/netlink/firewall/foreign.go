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
	entries := map[nft.Table][]string{}
	byPort := map[nft.Table]bool{} // its rules see the bridge's ports as their interfaces
	for _, c := range chains {
		if t := tableOf(c); !fw.owns(t) && t != fw.redirectTable() && c.Hooknum != nil && enters(c) {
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
				targets, err := fw.leadsTo(conn, t, r, byPort[t])
				if err != nil {
					return err.Error()
				}
				for _, next := range targets {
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
	if len(list) < 2 || !loadsInterface(list[0]) || list[1].Name != "cmp" || list[1].Number(unix.NFTA_CMP_OP) != unix.NFT_CMP_EQ {
		return nil, false
	}
	return list[1].Value(unix.NFTA_CMP_DATA), true
}

// loadsInterface reports whether an expression loads the name of the incoming or the outgoing interface.
func loadsInterface(e nft.RawExpr) bool {
	key := e.Number(unix.NFTA_META_KEY)
	return e.Name == "meta" && (key == unix.NFT_META_IIFNAME || key == unix.NFT_META_OIFNAME)
}

// leadsTo returns the chains in which bridged frames may continue after a rule. It leaves out a verdict map's elements for other interfaces
// than the bridge, unless the rule sees the bridge's ports.
func (fw *Firewall) leadsTo(conn *nft.Conn, t nft.Table, rule []nft.RawExpr, byPort bool) (chains []string, err error) {
	for i, e := range rule {
		if chain := e.Chain(); chain != "" {
			return []string{chain}, nil
		}
		if e.Name != "lookup" || !e.Has(unix.NFTA_LOOKUP_DREG) || e.Number(unix.NFTA_LOOKUP_DREG) != unix.NFT_REG_VERDICT {
			continue
		}
		byName := !byPort && i > 0 && loadsInterface(rule[i-1]) && rule[i-1].Number(unix.NFTA_META_DREG) == e.Number(unix.NFTA_LOOKUP_SREG)
		branches, err := conn.Branches(t, e.Text(unix.NFTA_LOOKUP_SET))
		for _, b := range branches {
			if !byName || b.Key == nil || unix.ByteSliceToString(b.Key) == fw.bridge {
				chains = append(chains, b.Chain)
			}
		}
		return chains, err
	}
	return nil, nil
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
