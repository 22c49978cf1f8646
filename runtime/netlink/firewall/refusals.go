package firewall

import (
	"math/bits"
	"net/netip"
	"slices"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// Refusals lists the refusals in the chains where administrators filter containers' traffic. It leaves out what it cannot read, and
// the rules that apply to the host's interfaces in segments.
func (fw *Firewall) Refusals() (list []runtime.Refusal) {
	conn, err := nft.Open(fw.ns)
	if err != nil {
		return nil
	}
	defer conn.Close()
	for _, ip := range nft.IPs {
		for _, chain := range []string{"DOCKER-USER", "FORWARD", "INPUT"} {
			rules, _ := conn.RawRules(nft.Table{Family: ip.Family, Name: "filter"}, chain)
			for _, rule := range rules {
				list = append(list, refusedBy(ip, chain, rule)...)
			}
		}
	}
	if list == nil {
		return nil
	}
	fw.mu.Lock()
	defer fw.mu.Unlock()
	return slices.DeleteFunc(list, func(r runtime.Refusal) bool {
		if r.Source && r.Chain != "INPUT" { // the host routes no connection out of a segment
			return false
		}
		return slices.ContainsFunc(fw.hostLinks, func(l runtime.HostLink) bool { return slices.ContainsFunc(l.Addresses, r.Addresses.Overlaps) })
	})
}

// refusedBy returns the source and the destination that a rule asks for, if it drops or rejects.
func refusedBy(ip nft.IP, chain string, rule []nft.RawExpr) (list []runtime.Refusal) {
	length := 0     // of the prefix that is loaded, in bits
	source := false // whether that is the source
	for _, e := range rule {
		verdict, decides := e.Verdict()
		switch name := partName(e); {
		case decides && verdict == uint32(expr.VerdictDrop), name == "REJECT", name == "reject":
			return list
		case name == "payload" && e.Number(unix.NFTA_PAYLOAD_BASE) == unix.NFT_PAYLOAD_NETWORK_HEADER &&
			slices.Contains([]uint32{ip.Source, ip.Dest}, uint32(e.Number(unix.NFTA_PAYLOAD_OFFSET))):
			length = 8 * int(e.Number(unix.NFTA_PAYLOAD_LEN))
			source = uint32(e.Number(unix.NFTA_PAYLOAD_OFFSET)) == ip.Source
		case name == "bitwise" && length > 0:
			for _, b := range e.Value(unix.NFTA_BITWISE_MASK) {
				length -= bits.OnesCount8(^b)
			}
		case name == "cmp" && length > 0 && e.Number(unix.NFTA_CMP_OP) == unix.NFT_CMP_EQ:
			whole := make([]byte, ip.Size)
			copy(whole, e.Value(unix.NFTA_CMP_DATA))
			a, _ := netip.AddrFromSlice(whole)
			list = append(list, runtime.Refusal{Chain: chain, Addresses: netip.PrefixFrom(a, length), Source: source})
			length = 0
		default:
			length = 0
		}
	}
	return nil
}
