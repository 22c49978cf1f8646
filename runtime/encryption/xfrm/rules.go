package xfrm

import (
	"net/netip"
	"slices"

	"github.com/google/nftables/expr"

	"weave.example/weave/runtime/netlink/nft"
)

// Table returns the nftables table that backs up the IPsec policies. If another program flushes the policies or exempts an interface from
// IPsec, the table still drops clear text:
//
//	table inet weave-esp {
//		set peers4 { type ipv4_addr; elements = { the peers with IPsec policies } }
//		set peers6 { type ipv6_addr; ... }
//		chain input  { type filter hook input priority raw;  udp dport 6784 ip saddr @peers4 meta ipsec missing counter drop; ... }
//		chain output { type filter hook output priority raw; udp dport 6784 ip daddr @peers4 rt ipsec missing counter drop; ... }
//	}
func Table(bridge string) nft.Table { return nft.Table{Family: nft.FamilyInet, Name: bridge + "-esp"} }

// NFT_META_SECPATH and NFT_RT_XFRM (include/uapi/linux/netfilter/nf_tables.h).
const metaSecpath, rtXfrm = 25, 4

// guardIPsec makes the table list exactly these peers. If the kernel lacks the expressions, the IPsec policies are the only protection.
func (k *Kernel) guardIPsec(port uint16, peers []netip.Addr) {
	peers = slices.Compact(slices.SortedFunc(slices.Values(peers), netip.Addr.Compare))
	if k.peers != nil && k.port == port && slices.Equal(k.peers, peers) {
		return
	}
	err := nft.Commit(k.ns, k.table(port, peers))
	if err != nil && !k.warned && len(peers) > 0 {
		k.warned = true
		k.log.Warn("cannot write the rules that drop unencrypted VXLAN; only the IPsec policies protect it", "err", err)
	}
	k.port, k.peers = port, peers
	if peers == nil {
		k.peers = []netip.Addr{}
	}
}

// RepairIPsecRules rewrites the table if another program has removed a part of it.
func (k *Kernel) RepairIPsecRules() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.peers) == 0 {
		return nil
	}
	b := k.table(k.port, k.peers)
	if intact, err := nft.Intact(k.ns, b); intact || err != nil {
		return err
	}
	k.log.Info("restored the rules that drop unencrypted VXLAN")
	return nft.Commit(k.ns, b)
}

// table returns the batch that replaces the table atomically. Without peers it removes the table.
func (k *Kernel) table(port uint16, peers []netip.Addr) *nft.Batch {
	b := Table(k.bridge).Batch()
	b.DropTable()
	if len(peers) == 0 {
		return b
	}
	b.AddTable()
	b.AddAddrSets("peers", peers)
	chain := func(name string, hook uint32, loadProtected nft.Expr) {
		b.AddBaseChain(name, nft.Hook{Num: hook, Priority: nft.PriorityRaw})
		for _, ip := range nft.IPs {
			peer := nft.Seq(ip.UDPPeer(port, hook == nft.Input), nft.InSet("peers"+ip.Suffix, nft.R0))
			b.Rule(name, peer, loadProtected, nft.Is(nft.R0, 0), nft.Count(), nft.Drop())
		}
	}
	chain("input", nft.Input, nft.Meta(metaSecpath, nft.R0))
	chain("output", nft.Output, nft.Expr{&expr.Rt{Key: rtXfrm, Register: nft.R0}})
	return b
}
