package firewall

import (
	"errors"
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

// redirectTable returns the table that redirects DNS. It has these chains if another program listens on port 53 of all addresses, so that
// the name server must use another port. See also dockerChain.
//
//	table ip weave-service {
//		chain containers {
//			type nat hook prerouting priority dstnat; policy accept;
//			iifname "weave" ip daddr 169.254.64.0/18 ip protocol udp udp dport 53 dnat to 169.254.64.54:40053
//			ip daddr 169.254.64.54 ...
//			...                                      tcp
//		}
//		chain host {
//			type nat hook output priority dstnat; policy accept;
//			ip daddr 169.254.64.53 ...
//			ip daddr 169.254.64.54 ...
//		}
//	}
func (fw *Firewall) redirectTable() nft.Table {
	return nft.Table{Family: nft.FamilyIPv4, Name: fw.bridge + "-service"}
}

// redirection sends UDP and TCP packets for a port of the service addresses to another address and port. The zero value is none.
type redirection struct {
	port uint16
	to   netip.AddrPort
}

// RedirectService redirects UDP and TCP for a port of the service addresses to to, which is a service address with another port. An invalid
// to ends the redirection.
func (fw *Firewall) RedirectService(port uint16, to netip.AddrPort) error {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	fw.redirected = redirection{port, to}
	err := fw.writeRedirect()
	if err == nil && fw.exposing {
		_, err = fw.assertRules() // they must accept the new port
	}
	if err != nil {
		return fmt.Errorf("redirect port %d to %v: %w", port, to, err)
	}
	return nil
}

// redirectBatch returns the batch that replaces the table, or nil if no table is wanted.
func (fw *Firewall) redirectBatch() *nft.Batch {
	r, docker := fw.redirected, fw.servesDocker()
	if !r.to.IsValid() && !docker {
		return nil
	}
	b := fw.redirectTable().Batch()
	b.DropTable()
	b.AddTable()
	if docker {
		dockerChain(b, fw.dockerNames)
	}
	if !r.to.IsValid() {
		return b
	}
	own, common := netns.Single(r.to.Addr()), netns.Single(runtime.ServiceAddress())
	b.AddBaseChain("containers", nft.Hook{NAT: true, Num: nft.Prerouting, Priority: nft.PriorityDNAT})
	b.AddBaseChain("host", nft.Hook{NAT: true, Num: nft.Output, Priority: nft.PriorityDNAT})
	for _, proto := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
		b.Rule("containers", nft.MetaIs(unix.NFT_META_IIFNAME, []byte(fw.bridge+"\x00")...), r.rule(runtime.ServiceRange(), proto))
		b.Rule("containers", r.rule(own, proto))
		b.Rule("host", r.rule(common, proto))
		b.Rule("host", r.rule(own, proto))
	}
	return b
}

// writeRedirect replaces the table, or removes it if none is wanted.
func (fw *Firewall) writeRedirect() error {
	b := fw.redirectBatch()
	if b == nil {
		return nft.Remove(fw.ns, fw.redirectTable())
	}
	err := nft.Commit(fw.ns, b)
	if fw.servesDocker() && (errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EOPNOTSUPP)) {
		fw.log.Warn("names are not served at the address of "+runtime.DockerBridge+": the kernel lacks nft_socket or nft_fib_ipv4", "err", err)
		fw.dockerNames = netip.AddrPort{}
		return fw.writeRedirect()
	}
	return err
}

// repairRedirect rewrites the table if another program has removed a part of it, or if Docker's bridge has come or gone.
func (fw *Firewall) repairRedirect() error {
	if !fw.redirected.to.IsValid() && !fw.dockerNames.IsValid() {
		return nil
	}
	b := fw.redirectBatch()
	if b == nil {
		return nft.Remove(fw.ns, fw.redirectTable())
	}
	if intact, err := nft.Intact(fw.ns, b); intact || err != nil {
		return err
	}
	fw.log.Info("wrote the DNS redirection")
	return fw.writeRedirect()
}

// rule redirects the packets of one protocol that go to an IPv4 prefix.
func (r redirection) rule(service netip.Prefix, proto byte) nft.Expr {
	return nft.Seq(nft.To(service), nft.Network(ipProtocol, 1, nft.R0), nft.Is(nft.R0, proto), nft.DestPort(r.port), nft.DNAT(r.to))
}

// AnswerNames sets the name server's address, so that the rules let containers reach it. An unspecified address stands for all service
// addresses, and an invalid one for their port 53. It takes effect with SetExposed.
func (fw *Firewall) AnswerNames(at netip.AddrPort) {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	p := runtime.NamePort{At: runtime.ServiceRange(), Port: 53}
	if at.IsValid() {
		p.Port = at.Port()
		if !at.Addr().IsUnspecified() {
			p.At = netns.Single(at.Addr().Unmap())
		}
	}
	fw.names = []runtime.NamePort{p}
}

// namePorts returns the port of AnswerNames and the target of RedirectService. The input hook sees redirected packets with the latter.
func (fw *Firewall) namePorts() []runtime.NamePort {
	if !fw.redirected.to.IsValid() {
		return fw.names
	}
	return append(fw.names[:len(fw.names):len(fw.names)], runtime.NamePort{At: runtime.ServiceRange(), Port: fw.redirected.to.Port()})
}

// AllowNames exempts DNS to and from the service addresses from the policies that are set afterwards.
func (fw *Firewall) AllowNames() {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	fw.servesNames = true
}
