package firewall

import (
	"os"
	"slices"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/xtables"
	"weave.example/weave/runtime/netlink/fastdp"
	"weave.example/weave/runtime/netlink/nft"
)

// Onlooker says what in the packet filter needs to see every frame that crosses the bridge. It returns "" if all frames of a TCP or UDP
// flow get the same verdict and nothing else happens to them, so that one frame can stand for the others. From the first call on, Watch
// reports every change of other programs' rules.
//
// Onlooker leaves connection tracking to Untrack. It assumes that bridged frames pass iptables, because the kernel does not report when
// bridge-nf-call-iptables changes.
func (fw *Firewall) Onlooker() string {
	fw.watchAll.Store(true)
	fw.mu.Lock()
	defer fw.mu.Unlock()
	if name := fw.legacyInUse(); name != "" {
		return "weave cannot read the rules of " + name
	}
	return fw.findForeign(seesBridged, func(t nft.Table, rule []nft.RawExpr) string {
		return notByFlow(rule, fw.untracks && t.Family != nft.FamilyBridge)
	})
}

// ReadsPorts reports whether a rule of another program may judge bridged frames by their ports.
func (fw *Firewall) ReadsPorts() bool {
	return fw.findForeign(seesBridged, func(_ nft.Table, rule []nft.RawExpr) string {
		for _, e := range rule {
			name := partName(e)
			if name == "payload" && e.Number(unix.NFTA_PAYLOAD_BASE) == unix.NFT_PAYLOAD_TRANSPORT_HEADER || slices.Contains(portMatches, name) {
				return name
			}
		}
		return ""
	}) != ""
}

// legacyInUse returns the name of a packet filter besides nf_tables that has tables, or "".
func (fw *Firewall) legacyInUse() (name string) {
	for _, table := range []string{"filter", "nat", "broute"} {
		if _, err := os.Stat("/sys/module/ebtable_" + table); err == nil {
			return "ebtables-legacy"
		}
	}
	_ = fw.ns.Do(func() error {
		for _, l := range xtables.Families {
			if tables, _ := l.Tables(); len(tables) > 0 {
				name = l.Command
			}
		}
		return nil
	})
	return name
}

// owns reports whether a table is one of weave's that see bridged frames.
func (fw *Firewall) owns(t nft.Table) bool {
	return fw.isPodTable(t.Name) || slices.Contains(append(fastdp.Tables(fw.bridge), fw.table(), fw.guardTable(), fw.policy.table(), fw.observerTable()), t)
}

// seesBridged reports whether a base chain may see untracked frames on their way from one port to another.
func seesBridged(c *nftables.Chain) bool {
	if c.Table.Family == nftables.TableFamilyNetdev {
		return *c.Hooknum == *nftables.ChainHookIngress
	}
	return c.Table.Family != nftables.TableFamilyARP && c.Type != nftables.ChainTypeNAT && *c.Hooknum != nft.Input && *c.Hooknum != nft.Output
}

// What a rule may read, because it is the same for all frames of a flow.
var (
	flowMeta = []uint64{
		unix.NFT_META_PROTOCOL, unix.NFT_META_NFPROTO, unix.NFT_META_L4PROTO, unix.NFT_META_PKTTYPE, unix.NFT_META_MARK,
		unix.NFT_META_IIF, unix.NFT_META_IIFNAME, unix.NFT_META_IIFTYPE, unix.NFT_META_IIFGROUP, unix.NFT_META_BRI_IIFNAME,
		unix.NFT_META_OIF, unix.NFT_META_OIFNAME, unix.NFT_META_OIFTYPE, unix.NFT_META_OIFGROUP, unix.NFT_META_BRI_OIFNAME,
	}
	flowMatches = []string{"addrtype", "comment", "icmp", "icmp6", "iprange", "mac", "mark", "multiport", "physdev", "pkttype", "set", "udp"}
	portMatches = []string{"multiport", "set", "tcp", "udp"}
)

// notByFlow returns the name of the first part of a rule that may treat two frames of one flow differently, or that changes or records a
// frame. It returns "" for a rule that judges by flow. It allows a counter before a verdict, because iptables adds one to every rule.
func notByFlow(rule []nft.RawExpr, untracked bool) string {
	for i, e := range rule {
		name, ok := partName(e), false
		switch e.Name {
		case "cmp", "range", "bitwise", "byteorder", "lookup", "fib", "immediate", "reject", "notrack":
			ok = true
		case "counter":
			ok = i < len(rule)-1
		case "meta":
			ok = e.Has(unix.NFTA_META_DREG) && slices.Contains(flowMeta, e.Number(unix.NFTA_META_KEY))
		case "payload":
			ok = e.Has(unix.NFTA_PAYLOAD_DREG) && inFlow(e.Number(unix.NFTA_PAYLOAD_BASE), e.Number(unix.NFTA_PAYLOAD_OFFSET), e.Number(unix.NFTA_PAYLOAD_LEN))
		case "ct":
			ok = e.Has(unix.NFTA_CT_DREG) && untracked
		case "match":
			const flagsAt = 8 // of option and flg_mask in struct xt_tcp
			info := e.Bytes(unix.NFTA_MATCH_INFO)
			ok = slices.Contains(flowMatches, name) || untracked && (name == "conntrack" || name == "state") ||
				name == "tcp" && len(info) > flagsAt+1 && info[flagsAt]|info[flagsAt+1] == 0
		case "target":
			ok = name == "REJECT"
		}
		if !ok {
			return name
		}
	}
	return ""
}

// inFlow reports whether some bytes of a header are the same in all frames of a flow.
func inFlow(base, offset, length uint64) bool {
	switch end := offset + length; base {
	case unix.NFT_PAYLOAD_LL_HEADER:
		return end <= 14
	case unix.NFT_PAYLOAD_NETWORK_HEADER: // all but the lengths, and the ID and checksum of IPv4
		return end <= 2 || offset >= 6 && offset != 10 && end <= 40
	case unix.NFT_PAYLOAD_TRANSPORT_HEADER:
		return end <= 4
	}
	return false
}
