package netlink

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
)

// What a container asks name servers of others that ours answers for is led by a table of its namespace:
//
//	table ip weave-names {
//		chain output {
//			type nat hook output priority dstnat; policy accept;
//			ip daddr 192.168.1.1 ip protocol udp udp dport 53 dnat to 169.254.64.53:53
//			...                                      tcp
//		}
//		chain postrouting {
//			type nat hook postrouting priority srcnat; policy accept;
//			ip daddr 169.254.64.53 masquerade          the source was chosen for another interface
//		}
//	}
//
// Docker's embedded server has rules of its own there, and asks from this namespace for what it does not know. Where it asks elsewhere,
// ours answers in its place, at 127.0.0.11. The kernel only lets such questions out by an interface that also takes packets for loopback
// addresses in; those of others are dropped by one more chain:
//
//	chain strangers {
//		type filter hook prerouting priority raw; policy accept;
//		iifname != "lo" ip daddr 127.0.0.0/8 drop
//	}
const namesTable = "weave-names"

func namesChains() (table *nftables.Table, output, postrouting *nftables.Chain) {
	table = &nftables.Table{Name: namesTable, Family: nftables.TableFamilyIPv4}
	output = &nftables.Chain{
		Table: table, Name: "output", Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookOutput,
		Priority: nftables.ChainPriorityRef(*nftables.ChainPriorityNATDest - 1), // before Docker's rules
	}
	postrouting = &nftables.Chain{
		Table: table, Name: "postrouting", Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookPostrouting, Priority: nftables.ChainPriorityNATSource,
	}
	return table, output, postrouting
}

// resolvers lists the name servers that ours answers for.
func (s *space) resolvers() ([]netip.Addr, error) {
	f, err := s.firewall()
	if err != nil {
		return nil, err
	}
	defer f.close()
	table, output, _ := namesChains()
	rules, err := f.GetRules(table, output)
	if errors.Is(err, unix.ENOENT) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list rules: %w", err)
	}
	var out []netip.Addr
	for i, r := range rules {
		if i%2 == 1 || len(r.Exprs) < 3 { // there are two for each
			continue
		}
		if server, ok := r.Exprs[2].(*expr.Cmp); ok {
			if a, ok := netip.AddrFromSlice(server.Data); ok {
				out = append(out, a)
			}
		}
	}
	return out, nil
}

func (s *space) redirect(step runtime.Step) error {
	was, err := runtime.ParseResolvers(step.Was)
	if err != nil {
		return err
	}
	want, err := runtime.ParseResolvers(step.Value)
	if err != nil {
		return err
	}
	link, err := s.LinkByName(step.Link)
	if err != nil && !gone(err) {
		return err
	}
	if err != nil {
		link = nil
	}
	return s.redirectDNS(was, want, link)
}

// redirectDNS has ours answer for these name servers, and for no others. One that the namespace has no way to gets one by link, as
// programs could not begin to ask it.
func (s *space) redirectDNS(was, want []netip.Addr, link vnl.Link) error {
	f, err := s.firewall()
	if err != nil {
		return err
	}
	defer f.close()
	table, output, postrouting := namesChains()
	f.AddTable(table) // so that there is one to delete
	f.DelTable(table)
	if err := s.openLoopback(f, slices.ContainsFunc(was, netip.Addr.IsLoopback), slices.ContainsFunc(want, netip.Addr.IsLoopback)); err != nil {
		return err
	}
	if len(want) > 0 {
		f.AddTable(table)
		f.AddChain(output)
		f.AddChain(postrouting)
		to := redirection{port: 53, to: netip.AddrPortFrom(runtime.ServiceAddress(), 53)}
		for _, a := range want {
			for _, proto := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
				f.AddRule(&nftables.Rule{Table: table, Chain: output, Exprs: to.rule("", netip.PrefixFrom(a, a.BitLen()), proto)})
			}
		}
		ours := within(ipDest, netip.PrefixFrom(runtime.ServiceAddress(), 32))
		f.AddRule(&nftables.Rule{Table: table, Chain: postrouting, Exprs: append(ours, &expr.Masq{})})
	}
	if err := f.Flush(); err != nil {
		return fmt.Errorf("change rules: %w", err)
	}
	if link == nil {
		return nil
	}
	return s.routeServers(was, want, link)
}

// openLoopback lets questions for a loopback address out by any interface, or stops that. The namespace is open to strangers at no time.
func (s *space) openLoopback(f *firewall, was, want bool) error {
	table, _, _ := namesChains()
	const key = "net/ipv4/conf/all/route_localnet"
	if !want {
		if !was {
			return nil
		}
		return s.sysctl(key, "0")
	}
	f.AddTable(table)
	strangers := f.AddChain(&nftables.Chain{
		Table: table, Name: "strangers", Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookPrerouting, Priority: nftables.ChainPriorityRaw,
	})
	rule := []expr.Any{
		&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: unix.NFT_REG_1},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: unix.NFT_REG_1, Data: ifname("lo")},
	}
	rule = append(append(rule, within(ipDest, loopbacks)...), &expr.Verdict{Kind: expr.VerdictDrop})
	f.AddRule(&nftables.Rule{Table: table, Chain: strangers, Exprs: rule})
	if err := f.Flush(); err != nil {
		return fmt.Errorf("change rules: %w", err)
	}
	return s.sysctl(key, "1")
}

var loopbacks = netip.MustParsePrefix("127.0.0.0/8")

// RedirectEarly redirects the queries of a namespace for these name servers before it has its interface. It reports false and changes
// nothing if the namespace has another interface that is up: its programs may be using their servers.
func (h *Host) RedirectEarly(t runtime.Target, servers []netip.Addr) (bool, error) {
	s, err := h.enter(t)
	if err != nil {
		return false, err
	}
	defer s.close()
	links, err := retry(s.LinkList)
	if err != nil || slices.ContainsFunc(links, func(l vnl.Link) bool { return l.Attrs().Flags&(net.FlagUp|net.FlagLoopback) == net.FlagUp }) {
		return false, err
	}
	err = s.redirectDNS(nil, servers, nil)
	return err == nil, err
}

// UndoRedirect takes back RedirectEarly where the interface has not come.
func (h *Host) UndoRedirect(t runtime.Target, servers []netip.Addr) error {
	s, err := h.enter(t)
	if err != nil {
		return err
	}
	defer s.close()
	return s.redirectDNS(servers, nil, nil)
}

// ForgetQueries deletes a namespace's tracked UDP flows to these name servers that are not redirected. The kernel translates a flow at its
// first packet, and resolvers retry from the same port.
func (h *Host) ForgetQueries(t runtime.Target, servers []netip.Addr) error {
	if len(servers) == 0 {
		return nil
	}
	s, err := h.enter(t)
	if err != nil {
		return err
	}
	defer s.close()
	if count, _ := s.readSysctl("net/netfilter/nf_conntrack_count"); count == "0" { // a dump walks the table of all namespaces
		return nil
	}
	return s.run(func() error {
		_, err := vnl.ConntrackDeleteFilters(vnl.ConntrackTable, unix.AF_INET, strayQueries(servers))
		return err
	})
}

// strayQueries matches UDP flows to these name servers that do not reach ours.
type strayQueries []netip.Addr

// MatchConntrackFlow implements vnl.CustomConntrackFilter.
func (q strayQueries) MatchConntrackFlow(flow *vnl.ConntrackFlow) bool {
	to, _ := netip.AddrFromSlice(flow.Forward.DstIP)
	from, _ := netip.AddrFromSlice(flow.Reverse.SrcIP)
	return flow.Forward.Protocol == unix.IPPROTO_UDP && flow.Forward.DstPort == 53 && slices.Contains(q, to.Unmap()) && from.Unmap() != runtime.ServiceAddress()
}

func (s *space) routeServers(was, want []netip.Addr, link vnl.Link) error {
	route := func(a netip.Addr) *vnl.Route {
		return &vnl.Route{LinkIndex: link.Attrs().Index, Dst: ipNet(netip.PrefixFrom(a, a.BitLen())), Scope: vnl.SCOPE_LINK}
	}
	for _, a := range was {
		if a.IsLoopback() {
			continue
		}
		if err := s.RouteDel(route(a)); err != nil && !errors.Is(err, unix.ESRCH) {
			return fmt.Errorf("remove the route to %s: %w", a, err)
		}
	}
	for _, a := range want {
		if a.IsLoopback() {
			continue
		}
		_, err := s.RouteGet(net.IP(a.AsSlice()))
		if err == nil {
			continue
		}
		if err := s.RouteAdd(route(a)); err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("add a route to %s: %w", a, err)
		}
	}
	return nil
}
