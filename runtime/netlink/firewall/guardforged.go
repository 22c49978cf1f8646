package firewall

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// The dynamic sets in which the guard notes what it drops. Their keys begin with a port's name. Only the sets of sources can fill up.
var (
	forgedNow   = forgedSet("forgednow", nft.TypeIfName, 0, runtime.ForgeryStep, 1<<16)
	forgedSteps = forgedSet("forgedsteps", nft.TypeIfName, 0, runtime.ForgeryTimeout, 1<<16)
	forgedMACs  = forgedSet("forgedmacs", nft.Concat(nft.TypeIfName, nft.TypeEther), 8, runtime.ForgeryTimeout, 1024)
	forged4     = forgedSet("forged4", nft.Concat(nft.TypeIfName, nft.TypeIPv4), 4, runtime.ForgeryTimeout, 1024)
	forged6     = forgedSet("forged6", nft.Concat(nft.TypeIfName, nft.TypeIPv6), 16, runtime.ForgeryTimeout, 1024)
	forgedSets  = []nft.Set{forgedNow, forgedSteps, forgedMACs, forged4, forged6}
)

func forgedSet(name string, keyType, sourceLen uint32, timeout time.Duration, size uint32) nft.Set {
	return nft.Set{
		Name: name, KeyType: keyType, KeyLen: unix.IFNAMSIZ + sourceLen, Flags: unix.NFT_SET_EVAL | unix.NFT_SET_TIMEOUT, Timeout: timeout, Size: size,
	}
}

// guardForged adds the rules of the chain "forged". Each note has a rule of its own, because a full set ends the rule.
func guardForged(b *nft.Batch) {
	for _, s := range forgedSets {
		b.AddSet(s)
	}
	name := nft.Meta(unix.NFT_META_IIFNAME, nft.R0)
	note := func(match nft.Expr, s nft.Set, source nft.Expr) {
		b.Rule("forged", match, name, source, nft.CountBy(s.Name))
	}
	b.Rule("forged", nft.CountIn("spoofed"))
	b.Rule("forged", carries(unix.ETH_P_IPV6), nft.From(netip.MustParsePrefix("fe80::/10")), nft.Drop())
	b.Rule("forged", name, nft.NotInSet(forgedNow.Name, nft.R0), nft.Change(nft.SetAdd, forgedNow.Name, 0), nft.CountBy(forgedSteps.Name))
	note(nil, forgedMACs, nft.Link(6, 6, nft.Reg(4)))
	note(carries(unix.ETH_P_ARP), forged4, nft.Network(arpSender, 4, nft.Reg(4)))
	note(carries(unix.ETH_P_IP), forged4, nft.Network(nft.IPv4.Source, 4, nft.Reg(4)))
	note(carries(unix.ETH_P_IPV6), forged6, nft.Network(nft.IPv6.Source, 16, nft.Reg(4)))
	b.Rule("forged", nft.Drop())
}

// Forgeries returns what the guards have dropped of late, by the name of the port. It does not include other segments.
func (fw *Firewall) Forgeries() (map[string]runtime.Forgery, error) {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	if len(fw.guards) == 0 {
		return nil, nil
	}
	conn, err := nft.Open(fw.ns)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	all := map[string]runtime.Forgery{}
	for _, s := range []nft.Set{forgedSteps, forgedMACs, forged4, forged6} {
		elements, err := conn.ElementCounters(fw.guardTable(), s.Name)
		if err != nil || len(elements) == 0 && s == forgedSteps {
			return nil, err
		}
		slices.SortFunc(elements, func(a, b nft.CountedElement) int { return cmp.Compare(b.Expires, a.Expires) })
		for _, e := range elements {
			if len(e.Key) == int(s.KeyLen) {
				port := unix.ByteSliceToString(e.Key[:unix.IFNAMSIZ])
				all[port] = withElement(all[port], s, e)
			}
		}
	}
	return all, nil
}

// withElement adds an element of one of the forgedSets to a port's forgery.
func withElement(f runtime.Forgery, s nft.Set, e nft.CountedElement) runtime.Forgery {
	switch source := e.Key[unix.IFNAMSIZ:]; s {
	case forgedSteps:
		f.Steps = int(e.Packets)
	case forgedMACs:
		f.MACs = append(f.MACs, runtime.MAC(source))
	default:
		a, _ := netip.AddrFromSlice(source)
		f.Addrs = append(f.Addrs, a)
	}
	return f
}
