package firewall

import (
	"fmt"
	"net/netip"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

// AnswerDocker redirects DNS from Docker's bridge for that bridge's own addresses to the name server at to, an IPv4 address, unless
// another server would get it. No rule is written before the bridge exists; Watch notices it. After RedirectNames, to must be
// the address given there.
func (fw *Firewall) AnswerDocker(to netip.AddrPort) error {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	if fw.dockerNames = to; !fw.servesDocker() {
		return nil
	}
	if err := fw.writeRedirect(); err != nil {
		return fmt.Errorf("redirect DNS from %s to %v: %w", runtime.DockerBridge, to, err)
	}
	return nil
}

func (fw *Firewall) servesDocker() bool { return fw.dockerNames.IsValid() && fw.hasDockerBridge() }

// dockerAddresses returns the IPv4 addresses of Docker's bridge, or none if they cannot be read.
func (fw *Firewall) dockerAddresses() (all []netip.Addr) {
	link, err := fw.ns.LinkByName(runtime.DockerBridge)
	if err != nil {
		return nil
	}
	list, _ := fw.ns.AddrList(link, unix.AF_INET)
	for _, a := range list {
		if p, ok := netns.Prefix(a.IPNet); ok {
			all = append(all, p.Addr())
		}
	}
	return all
}

// dockerChain adds this chain to the redirection table:
//
//	chain docker {
//		type nat hook prerouting priority dstnat + 10; policy accept;
//		iifname "docker0" udp dport 53 socket transparent <= 1 accept
//		iifname "docker0" udp dport 53 fib daddr . iif type local dnat to 169.254.64.54:334
//		...               tcp
//	}
//
// A socket at the bridge's address would keep other servers from binding port 53. This chain yields to them instead: the first rule matches
// if any socket would get the packet, and the priority puts the chain behind the translation of published ports. It names no address of the
// bridge, so that may change. Without a daemon the queries are refused, as they would be without the chain.
func dockerChain(b *nft.Batch, to netip.AddrPort) {
	toBridge := nft.Seq(nft.Expr{&expr.Fib{Register: nft.R0, FlagDADDR: true, FlagIIF: true, ResultADDRTYPE: true}},
		nft.Is(nft.R0, nft.Native32(unix.RTN_LOCAL)...))
	b.AddBaseChain("docker", nft.Hook{NAT: true, Num: nft.Prerouting, Priority: nft.PriorityDNAT + 10})
	for _, proto := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
		query := nft.Seq(nft.MetaIs(unix.NFT_META_IIFNAME, []byte(runtime.DockerBridge+"\x00")...), nft.Proto(proto), nft.DestPort(portDNS))
		b.CommentedRule("docker", redirectComment(to), query, nft.ToSocket(), nft.Accept())
		b.CommentedRule("docker", redirectComment(to), query, toBridge, nft.DNAT(to))
	}
}

// dockerRules returns the rules that let the redirected queries through other programs' input chains.
func (fw *Firewall) dockerRules() (rules []runtime.Rule) {
	if !fw.servesDocker() {
		return nil
	}
	to := fw.dockerNames
	for _, proto := range []string{"udp", "tcp"} {
		rules = append(rules, runtime.Rule{
			Place: runtime.ForeignInput, Label: fmt.Sprintf("names for %s by %s at %v", runtime.DockerBridge, proto, to), In: runtime.DockerBridge,
			Destination: netns.Single(to.Addr()), Port: runtime.PortMatch{Proto: proto, Port: to.Port()}, Verdict: runtime.Accept,
		})
	}
	return rules
}
