package firewall

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

const (
	portDNS = 53
	// redirectPriority is ahead of the engines' chains, which translate a published port 53 at all addresses of the host.
	redirectPriority = nft.PriorityDNAT - 20
)

// redirectTable returns the table that leads DNS to the name server's port, so that port 53 stays free for other programs. See also
// dockerChain.
//
//	table ip weave-service {
//		chain prerouting {
//			type nat hook prerouting priority -120; policy accept;
//			ip daddr 169.254.64.54 udp dport 53 dnat to 169.254.64.54:334
//			iifname "weave" ip daddr 169.254.64.0/18 udp dport 53 dnat to 169.254.64.53:334
//			...                                      tcp
//		}
//		chain output {
//			type nat hook output priority -120; policy accept;
//			ip daddr 169.254.64.53 udp dport 53 dnat to 169.254.64.53:334
//			...                                      for each service address
//		}
//	}
//
// The table outlasts the daemon, so that no other server answers in its place.
func (fw *Firewall) redirectTable() nft.Table {
	return nft.Table{Family: nft.FamilyIPv4, Name: fw.bridge + "-service"}
}

// redirection holds the arguments of RedirectNames. The zero value disables it.
type redirection struct {
	to       netip.AddrPort
	services []netip.Addr
}

// RedirectNames redirects DNS for the bridge's service addresses to the port of to, which is the server's address for programs on the
// host. An invalid to ends the redirection, and so does a failure. Call it before SetExposed, which lets containers reach the port.
func (fw *Firewall) RedirectNames(to netip.AddrPort, services ...netip.Addr) error {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	fw.redirected = redirection{to, services}
	if err := fw.writeRedirect(); err != nil {
		fw.redirected = redirection{}
		return fmt.Errorf("redirect DNS to %v: %w", to, err)
	}
	if to.IsValid() {
		fw.ns.ExpectTracking()
	}
	return nil
}

// redirectComment returns the comment of all rules in the table. It tells them from a saved copy that leads elsewhere.
func redirectComment(to netip.AddrPort) string { return "made by weave: names at " + to.String() }

// redirectBatch returns the batch that replaces the table, or nil if no table is wanted.
func (fw *Firewall) redirectBatch() *nft.Batch {
	r, docker := fw.redirected, fw.servesDocker()
	if !r.to.IsValid() && !docker {
		return nil
	}
	b, comment := fw.redirectTable().Batch(), redirectComment(r.to)
	b.DropTable()
	b.AddTable()
	if docker {
		dockerChain(b, fw.dockerNames)
	}
	if !r.to.IsValid() {
		return b
	}
	redirect := func(chain string, match nft.Expr, to netip.Addr) {
		for _, proto := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
			b.CommentedRule(chain, comment, match, nft.Proto(proto), nft.DestPort(portDNS), nft.DNAT(netip.AddrPortFrom(to, r.to.Port())))
		}
	}
	b.AddBaseChain("prerouting", nft.Hook{NAT: true, Num: nft.Prerouting, Priority: redirectPriority})
	redirect("prerouting", nft.To(netns.Single(r.to.Addr())), r.to.Addr())
	fromBridge := nft.MetaIs(unix.NFT_META_IIFNAME, nft.IfName(fw.bridge)...)
	redirect("prerouting", nft.Seq(fromBridge, nft.To(runtime.ServiceRange())), runtime.ServiceAddress())
	b.AddBaseChain("output", nft.Hook{NAT: true, Num: nft.Output, Priority: redirectPriority})
	for _, a := range r.services {
		redirect("output", nft.To(netns.Single(a)), a)
	}
	return b
}

// writeRedirect replaces the table, or removes it if none is wanted. It leaves a table alone that is as wanted.
func (fw *Firewall) writeRedirect() error {
	b := fw.redirectBatch()
	if done, err := fw.hasRedirect(b); done || err != nil {
		return err
	}
	if b == nil {
		b = fw.redirectTable().Batch()
		b.DropTable()
	}
	err := nft.Commit(fw.ns, b)
	if fw.servesDocker() && (errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EOPNOTSUPP)) {
		fw.log.Warn("names are not served at the address of "+runtime.DockerBridge+": the kernel lacks nft_socket or nft_fib_ipv4", "err", err)
		fw.dockerNames = netip.AddrPort{}
		return fw.writeRedirect()
	}
	if err == nil {
		fw.log.Info("changed the DNS redirection")
		fw.removeStaleQueries()
	}
	return err
}

// hasRedirect reports whether the table is as a result of redirectBatch would leave it.
func (fw *Firewall) hasRedirect(b *nft.Batch) (bool, error) {
	conn, err := nft.Open(fw.ns)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	if b == nil {
		exists, err := conn.Exists(fw.redirectTable())
		return !exists, err
	}
	chains, err := conn.ChainUses(b.Table)
	if err != nil {
		return false, err
	}
	want := redirectComment(cmp.Or(fw.redirected.to, fw.dockerNames))
	for chain := range chains {
		rules, err := conn.Rules(b.Table, chain)
		if err != nil || slices.ContainsFunc(fw.labels(rules), func(label string) bool { return label != want }) {
			return false, nil // weave's own rules can be read
		}
	}
	return nft.Intact(fw.ns, b)
}

// removeStaleQueries deletes the tracked UDP flows that miss the name server's port. The kernel translates a flow at its first packet, and
// a client that keeps its socket keeps the flow alive.
func (fw *Firewall) removeStaleQueries() {
	service, port := runtime.ServiceRange(), cmp.Or(fw.redirected.to.Port(), portDNS)
	docker := fw.dockerAddresses()
	err := fw.ns.DeleteFlows(unix.AF_INET, func(f netns.Flow) bool {
		astray := f.Target.Port() != port && (service.Contains(f.To.Addr()) || service.Contains(f.Target.Addr()))
		return f.UDP && f.To.Port() == portDNS && (astray || slices.Contains(docker, f.Target.Addr()))
	})
	if err != nil {
		fw.log.Warn("cannot delete stale conntrack entries; DNS clients that keep their socket may get no answers", "err", err)
	}
}

// AnswerNames sets the name server's address, so that the rules let containers reach it. An unspecified address stands for all service
// addresses, and an invalid one for their port 53. It takes effect with SetExposed.
func (fw *Firewall) AnswerNames(at netip.AddrPort) {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	p := runtime.NamePort{At: runtime.ServiceRange(), Port: portDNS}
	if at.IsValid() {
		p.Port = at.Port()
		if !at.Addr().IsUnspecified() {
			p.At = netns.Single(at.Addr().Unmap())
		}
	}
	fw.names = []runtime.NamePort{p}
}

// namePorts returns the name server's port as the input hook sees it, which is after the redirection.
func (fw *Firewall) namePorts() []runtime.NamePort {
	if !fw.redirected.to.IsValid() {
		return fw.names
	}
	return []runtime.NamePort{{At: runtime.ServiceRange(), Port: fw.redirected.to.Port()}}
}

// AllowNames exempts DNS to and from the service addresses from the policies that are set afterwards.
func (fw *Firewall) AllowNames() {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	fw.servesNames = true
}
