package firewall

import (
	"net/netip"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// arpSender is the offset of the sender's IPv4 address in ARP (RFC 826).
const arpSender = 14

func allowChain(port string) string { return "allow-" + port }

// carries matches the type after one VLAN tag, which the kernel has removed.
func carries(etherType uint16) nft.Expr {
	return nft.MetaIs(unix.NFT_META_PROTOCOL, nft.U16(etherType)...)
}

// guardAllowed adds the chain that accepts a port's allowed addresses, if it has any. A frame gets there after all other checks.
func guardAllowed(b *nft.Batch, port string, g *guard) {
	if len(g.allowed) == 0 {
		return
	}
	chain := allowChain(port)
	b.AddChain(chain)
	for _, p := range g.allowed {
		b.Rule(chain, carries(familyOf(p.Addr()).etherType), nft.From(p), nft.Accept())
		if p.Addr().Is4() {
			b.Rule(chain, carries(unix.ETH_P_ARP), nft.Subnet(unix.NFT_CMP_EQ, arpSender, p), nft.Accept())
		}
	}
}

// withAllowed returns a copy of the guard with other allowed addresses.
func (g guard) withAllowed(list []netip.Prefix) *guard {
	g.allowed = list
	return &g
}

// Allow replaces the allowed addresses of an attachment's port. It does nothing if the port has no guard.
func (fw *Firewall) Allow(a runtime.Attachment) error {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	port := a.Target.HostPort()
	had := fw.guards[port]
	if had == nil {
		return nil
	}
	return fw.guardPort(port, had.withAllowed(a.Allowed))
}
