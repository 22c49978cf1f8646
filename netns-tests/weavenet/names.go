package weavenet

import (
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// An entry is a name, as the report shows it.
type entry struct {
	Hostname, Origin, ContainerID string
	Address                       netip.Addr
	Version                       int
	Tombstone                     int64 // when it was deleted, or 0
}

// addName registers a name. It ignores names outside the domain.
func (d *daemon) addName(owner string, addr netip.Addr, name string) {
	if name = dns.Fqdn(name); !dns.IsSubDomain(d.domain, name) {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	i := slices.IndexFunc(d.names, func(e entry) bool { return e.Hostname == name && e.ContainerID == owner && e.Address == addr })
	if i < 0 {
		d.names = append(d.names, entry{Hostname: name, Origin: d.Self.Name, ContainerID: owner, Address: addr})
	} else if e := &d.names[i]; e.Tombstone != 0 {
		e.Version, e.Tombstone = e.Version+1, 0
	}
}

// deleteNames turns names of this host into tombstones. An empty argument matches all.
func (d *daemon) deleteNames(owner, addr, name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, e := range d.names {
		if e.Tombstone == 0 && matches(owner, e.ContainerID) && matches(addr, e.Address.String()) && (name == "" || dns.Fqdn(name) == e.Hostname) {
			d.names[i].Version, d.names[i].Tombstone = e.Version+1, time.Now().Unix()
		}
	}
}

func matches(pattern, s string) bool { return pattern == "" || pattern == s }

// allNames returns the names and tombstones of this peer and the live ones.
func (d *daemon) allNames() []entry {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := slices.Clone(d.names)
	for _, l := range d.live() {
		all = append(all, l.Names...)
	}
	slices.SortStableFunc(all, func(a, b entry) int { return strings.Compare(a.Hostname, b.Hostname) })
	return all
}

func (d *daemon) upstream() []string {
	conf, err := dns.ClientConfigFromFile(d.resolvConf)
	if err != nil {
		return nil
	}
	return conf.Servers
}

func (d *daemon) serveDNS() {
	h := dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) { warn(w.WriteMsg(d.answer(q))) })
	udp, tcp := must(net.ListenPacket("udp", d.dnsAddr)), must(net.Listen("tcp", d.dnsAddr))
	go func() { check(dns.ActivateAndServe(nil, udp, h)) }()
	go func() { check(dns.ActivateAndServe(tcp, nil, h)) }()
}

// answer resolves names in the domain and names of one label, and passes other queries upstream.
func (d *daemon) answer(q *dns.Msg) *dns.Msg {
	asked := q.Question[0]
	name := asked.Name
	if dns.CountLabel(name) == 1 {
		name += d.domain
	}
	if !dns.IsSubDomain(d.domain, name) {
		for _, server := range d.upstream() {
			if r, err := dns.Exchange(q, net.JoinHostPort(server, "53")); err == nil {
				return r
			}
		}
		return new(dns.Msg).SetRcode(q, dns.RcodeServerFailure)
	}
	r := new(dns.Msg).SetRcode(q, dns.RcodeNameError)
	r.Authoritative, r.RecursionAvailable = true, true
	for _, e := range d.allNames() {
		if e.Tombstone != 0 || !strings.EqualFold(e.Hostname, name) {
			continue
		}
		if r.Rcode = dns.RcodeSuccess; asked.Qtype == dns.TypeA {
			header := dns.RR_Header{Name: asked.Name, Rrtype: dns.TypeA, Class: dns.ClassINET, Ttl: 1}
			r.Answer = append(r.Answer, &dns.A{Hdr: header, A: e.Address.AsSlice()})
		}
	}
	return r
}
