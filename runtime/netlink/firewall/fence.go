package firewall

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

// One of fenceTables, in a container's namespace, holds its runtime.Fence:
//
//	table inet weave-fence-a {
//		chain output { type filter hook output priority filter + 10; goto outgoing }
//		chain outgoing {
//			oifname "lo" accept
//			ct direction reply jump replies
//			ip daddr 10.32.0.0/12 accept
//			...                                    DNS, neighbour discovery, and multicast on weave's interfaces
//			jump labelled
//			oifname "ethwe0" accept
//			ip daddr 169.254.169.254 drop          the policy's rules
//		}
//		chain replies { ... }                      see addReplies
//		chain input { ... }
//		chain labelled {
//			ip daddr 203.0.113.0/24 tcp dport 443 return
//			drop
//		}
//	}
//
// The rules judge every packet of a client, so new ones cut the connections that they deny. What a server still sends arrives.
//
// A new fence is built in the other table, and then takes over in one transaction. The whole may be too large for a user's socket, and sets of
// ranges do not appear atomically (policyranges.go).
var fenceTables = [2]nft.Table{{Family: nft.FamilyInet, Name: "weave-fence-a"}, {Family: nft.FamilyInet, Name: "weave-fence-b"}}

// onLink holds the destinations that no router forwards to, unless it is set up for multicast.
var onLink = []netip.Prefix{
	netip.MustParsePrefix("224.0.0.0/4"), netip.MustParsePrefix("255.255.255.255/32"), netip.MustParsePrefix("ff00::/8"), netip.MustParsePrefix("fe80::/10"),
}

// SetFence atomically replaces a namespace's fence.
func SetFence(ns *netns.NS, f runtime.Fence) error {
	if f.Open() {
		return errors.Join(nft.Remove(ns, fenceTables[0]), nft.Remove(ns, fenceTables[1]))
	}
	conn, err := nft.Open(ns)
	if err != nil {
		return err
	}
	defer conn.Close()
	next := fenceTables[0]
	old := fenceTables[1]
	inUse, err := conn.Rules(next, "output")
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return err
	}
	if len(inUse) > 0 {
		next, old = old, next
	}
	if err := conn.Commit(fenceChains(next, f)); err != nil {
		return err
	}
	b := old.Batch()
	b.DropTable()
	b.Table = next
	b.AddBaseChain("output", nft.Hook{Num: nft.Output, Priority: afterOwn})
	b.Rule("output", nft.Goto("outgoing"))
	return conn.Commit(b)
}

// fenceChains returns a new table with all of a fence but the chain output.
func fenceChains(t nft.Table, f runtime.Fence) *nft.Batch {
	b := t.Batch()
	b.DropTable()
	b.AddTable()
	b.AddChain("outgoing")
	b.AddChain("labelled")
	pass := func(match ...nft.Expr) { b.Rule("outgoing", nft.Seq(match...), nft.Accept()) }
	by := func(link string) nft.Expr { return nft.MetaIs(unix.NFT_META_OIFNAME, nft.IfName(link)...) }
	to := func(p netip.Prefix) nft.Expr { return nft.Seq(nft.IPOf(p.Addr()).Match(), nft.To(p)) }
	pass(by("lo"))
	addReplies(b)
	b.Rule("outgoing", isReply(nft.R0), nft.Jump("replies"))
	for _, p := range f.Inside {
		pass(to(p))
	}
	pass(nft.Proto(unix.IPPROTO_UDP), nft.DestPort(portDNS))
	pass(nft.Proto(unix.IPPROTO_TCP), nft.DestPort(portDNS))
	for _, kind := range []byte{131, 132, 133, 135, 136, 143} { // a host's part of MLD and neighbour discovery (RFC 3810, RFC 4861)
		pass(nft.IPv6.Match(), families[1].icmpIs(kind))
	}
	for _, link := range f.Links {
		for _, p := range onLink {
			pass(by(link), to(p))
		}
	}
	b.Rule("outgoing", nft.Jump("labelled"))
	for _, link := range f.Links {
		pass(by(link))
	}
	addFenceRules(b, "labelled", f.Label)
	addFenceRules(b, "outgoing", f.Policy)
	return b
}

// markServed is a bit in the mark of a TCP connection. It says that a client has opened it from a low to an ephemeral port.
const markServed = 1 << 28

// addReplies adds the chain that accepts replies. Connection tracking may begin only with the fence, a moment before its rules apply. If the
// next packet of an older connection comes from its server, the kernel takes all that the container sends for replies. So a packet from an
// ephemeral to a low port needs more evidence: in TCP the client's SYN, and in UDP an unprivileged destination port.
func addReplies(b *nft.Batch) {
	const firstUnprivileged = 1024
	f := families[0] // these matches are the same for both
	privileged := nft.Seq(nft.Transport(2, 2, nft.R0), nft.Compare(unix.NFT_CMP_LT, nft.R0, nft.U16(firstUnprivileged)...))
	mark := nft.Expr{
		&expr.Ct{Key: expr.CtKeyMARK, Register: nft.R0},
		&expr.Bitwise{SourceRegister: nft.R0, DestRegister: nft.R0, Len: 4, Mask: nft.Native32(^uint32(markServed)), Xor: nft.Native32(markServed)},
		&expr.Ct{Key: expr.CtKeyMARK, Register: nft.R0, SourceRegister: true},
	}
	b.AddBaseChain("input", nft.Hook{Num: nft.Input, Priority: afterOwn})
	b.Rule("input", f.loadFlags(tcpSYN|tcpACK), nft.Is(f.spare(), tcpSYN), f.ephemeral(true), mark)
	b.AddChain("replies")
	b.Rule("replies", nft.Proto(unix.IPPROTO_TCP), f.ephemeral(false), ctBits(unix.NFT_CMP_EQ, expr.CtKeyMARK, markServed), nft.Return())
	b.Rule("replies", nft.Proto(unix.IPPROTO_UDP), f.ephemeral(false), privileged, nft.Return())
	b.Rule("replies", nft.Accept())
}

// addFenceRules appends rules to a chain. Those that allow return from it.
func addFenceRules(b *nft.Batch, chain string, rules []runtime.FenceRule) {
	for i, r := range rules {
		verdict := nft.Seq(nft.Count(), nft.Drop())
		if r.Allow {
			verdict = nft.Return()
		}
		for _, f := range families {
			matches := f.withinSet(b, fmt.Sprintf("%s%d-%s", chain, i, f.Suffix), f.intervals(r.To))
			for _, service := range (variant{family: f}).services(&runtime.PolicyRule{Protos: r.Protos, Ports: r.Ports}, nil) {
				for _, to := range matches {
					b.Rule(chain, f.Match(), to, service, verdict)
					b.AllowSplit()
				}
			}
		}
	}
}

// withinSet is like within for a destination. For many intervals it adds a set with a name.
func (f *family) withinSet(b *nft.Batch, name string, list []nft.Element) []nft.Expr {
	if len(list) <= fewNets {
		return f.within(f.Dest, list)
	}
	b.AddSet(nft.Set{Name: name, KeyType: f.Type, KeyLen: f.Size, Flags: unix.NFT_SET_INTERVAL})
	for some := range slices.Chunk(list, 1024) { // an even number keeps each interval with its end
		b.AddElements(name, some...)
		b.AllowSplit()
	}
	return []nft.Expr{nft.Seq(nft.Network(f.Dest, f.Size, nft.R0), nft.InSet(name, nft.R0))}
}
