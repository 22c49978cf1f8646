package lab

import (
	"net"
	"net/netip"
	"strings"

	"github.com/miekg/dns"

	"weave.example/weave/runtime/sandbox"
)

// nameServer stands for the lab's name server where a Node is needed. It has a network namespace of its own, so that nodes can use port 53.
var nameServer = Node{Name: "name server"}

// resolvConf returns the /etc/resolv.conf of all nodes. A name that the lab's server refuses goes to the node's own server.
// Without one, the look-up fails at once.
func resolvConf() string {
	return "nameserver " + addressesOf(0, nameServer).ip.Addr().String() + "\nnameserver 127.0.0.1\n"
}

// serveNames starts the name server.
func (s *server) serveNames() (*node, error) {
	n := &node{Node: nameServer, addresses: addressesOf(0, nameServer)}
	return n, sandbox.OnThread(func() error {
		if err := sandbox.NewNetwork(); err != nil {
			return err
		}
		if err := n.plugIn(s.all()); err != nil {
			return err
		}
		at := netip.AddrPortFrom(n.ip.Addr(), 53)
		udp, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(at))
		if err != nil {
			return err
		}
		tcp, err := net.ListenTCP("tcp4", net.TCPAddrFromAddrPort(at))
		if err != nil {
			return err
		}
		all := s.all()
		handler := dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) { _ = w.WriteMsg(answer(all, query)) }) // the client may be gone
		for _, server := range []*dns.Server{{PacketConn: udp, Handler: handler}, {Listener: tcp, Handler: handler}} {
			go func() { _ = server.ActivateAndServe() }() // until the process ends
		}
		return nil
	})
}

// answer answers a query as hostsFile would. It denies other names beside those of nodes, and refuses the rest.
func answer(nodes []Node, query *dns.Msg) *dns.Msg {
	m := new(dns.Msg).SetRcode(query, dns.RcodeRefused)
	if len(query.Question) != 1 {
		return m
	}
	q := query.Question[0]
	asked, header := strings.ToLower(q.Name), dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: dns.ClassINET}
	domain := func(name string) string {
		_, rest, _ := strings.Cut(name, ".")
		return rest
	}
	for port, n := range nodes {
		ip, name := addressesOf(port, n).ip.Addr(), n.Name+"."
		reverse, _ := dns.ReverseAddr(ip.String()) // the address is valid
		switch {
		case asked == name && q.Qtype == dns.TypeA:
			m.Answer = []dns.RR{&dns.A{Hdr: header, A: ip.AsSlice()}}
		case asked == reverse && q.Qtype == dns.TypePTR:
			m.Answer = []dns.RR{&dns.PTR{Hdr: header, Ptr: name}}
		case asked != name && asked != reverse:
			if domain(asked) == domain(name) || domain(asked) == domain(reverse) {
				m.Rcode = dns.RcodeNameError
			}
			continue
		}
		m.Rcode = dns.RcodeSuccess
		break
	}
	m.Authoritative, m.RecursionAvailable = m.Rcode != dns.RcodeRefused, true
	return m
}
