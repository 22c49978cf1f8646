package lab

import (
	"errors"
	"fmt"
	"net/netip"
	"os"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
	"weave.example/weave/runtime/sandbox"
)

// Every router has the same private network, as home routers do.
var (
	routerAddress  = netip.MustParsePrefix("192.168.1.1/24")
	privateAddress = netip.MustParsePrefix("192.168.1.2/24")
)

const routerInside = "lan"

// hideBehindRouter turns the calling thread's network namespace into a NAT router, and moves the thread into a new one behind it.
//
//	switch ── eth0 [router] lan ══ eth0 [node]
func hideBehindRouter(kind NAT) error {
	router, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer router.Close() // the TAP device keeps the namespace alive
	outer, err := vnl.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer outer.Close()
	if err := sandbox.SetSysctl("ipv4/ip_forward", "1"); err != nil {
		return err
	}
	if err := nft.Commit(nil, natRules(kind)); err != nil {
		return fmt.Errorf("%w: the kernel needs the modules nft_masq and nft_chain_nat", err)
	}
	if err := sandbox.NewNetwork(); err != nil {
		return err
	}
	pair := vnl.NewVeth(vnl.NewLinkAttrs())
	pair.Name, pair.PeerName, pair.PeerNamespace = interfaceName, routerInside, vnl.NsFd(router.Fd())
	if err := vnl.LinkAdd(pair); err != nil {
		return fmt.Errorf("add a veth pair: %w", err)
	}
	inside, err := outer.LinkByName(routerInside)
	if err != nil {
		return err
	}
	return errors.Join(
		outer.AddrAdd(inside, &vnl.Addr{IPNet: netns.IPNet(routerAddress)}), outer.LinkSetUp(inside),
		vnl.AddrAdd(pair, &vnl.Addr{IPNet: netns.IPNet(privateAddress)}), vnl.LinkSetUp(pair),
		vnl.RouteAdd(&vnl.Route{LinkIndex: pair.Index, Gw: routerAddress.Addr().AsSlice()}))
}

// natRules returns a router's rules. Unsolicited packets are dropped before their flow is recorded, or they would occupy the port that hole
// punching needs.
func natRules(kind NAT) *nft.Batch {
	b := &nft.Batch{Table: nft.Table{Family: nft.FamilyIPv4, Name: "router"}}
	b.AddTable()
	outside, masquerade := nft.IfName(interfaceName), nft.Masquerade()
	if kind == Symmetric {
		masquerade = nft.MasqueradeRandomly()
	}
	b.AddBaseChain("postrouting", nft.Hook{NAT: true, Num: nft.Postrouting, Priority: nft.PrioritySNAT})
	b.Rule("postrouting", nft.MetaIs(unix.NFT_META_OIFNAME, outside...), masquerade)
	b.AddBaseChain("prerouting", nft.Hook{NAT: true, Num: nft.Prerouting, Priority: nft.PriorityDNAT}) // sees only the first packet of a flow
	b.Rule("prerouting", nft.MetaIs(unix.NFT_META_IIFNAME, outside...), nft.Drop())
	return b
}
