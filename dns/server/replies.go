package server

import (
	"encoding/binary"
	"math/rand/v2"
	"net"

	mdns "github.com/miekg/dns"

	"weave.example/weave/dns"
)

const (
	typeSOA   = 6
	soaLength = 2 + len(hostmaster) + 2 + 5*4 // RDATA length, with the zone name compressed to a pointer

	hostmaster = "\x0ahostmaster" // a label
)

// negative builds an NXDOMAIN answer, or with code 0 an empty answer. The SOA record names the zone and limits negative caching (RFC 2308,
// 3). For an SOA query on the domain itself, the record goes into the answer section.
func (q *query) negative(out []byte, code byte, domain dns.Domain, ttl uint32) []byte {
	out = q.replyHead(out, code)
	out[2] |= 0x04 // authoritative
	section := 8
	if q.qtype == typeSOA && string(q.name) == string(domain) {
		section = 6
	}
	binary.BigEndian.PutUint16(out[section:], 1)
	at := headerLen + q.zone(code, domain)
	zone := [...]byte{0xc0 | byte(at>>8), byte(at)}
	out = append(append(out, zone[:]...), 0, typeSOA, 0, classINET)
	out = binary.BigEndian.AppendUint32(out, ttl)
	out = binary.BigEndian.AppendUint16(out, uint16(soaLength))
	out = append(append(append(out, zone[:]...), hostmaster...), zone[:]...)
	for _, v := range [...]uint32{1, 3600, 600, 86400, ttl} { // serial, refresh, retry, expire, minimum
		out = binary.BigEndian.AppendUint32(out, v)
	}
	return q.appendOPT(out, 0)
}

// zone returns the offset in the question at which the name of the answering zone begins. The domain answers for names below it.
// Other names are top-level or reverse names: a known one is its own zone, and the root denies an unknown one.
func (q *query) zone(code byte, domain dns.Domain) int {
	cut := len(q.name) - len(domain)
	switch {
	case cut >= 0 && (cut == 0 || q.name[cut-1] == '.') && string(q.name[cut:]) == string(domain):
		return cut
	case code == 0:
		return 0
	}
	return len(q.name) + 1
}

// rare builds a PTR or SRV answer. SRV records are shuffled.
func (s *Server) rare(q *query, out []byte, a dns.Answer, limit int) []byte {
	var m mdns.Msg
	if err := m.Unpack(q.replyHead(out, 0)); err != nil {
		return q.fail(out, rcodeFormErr)
	}
	m.Compress = true
	name := m.Question[0].Name
	head := func(rrtype uint16, owner string) mdns.RR_Header {
		return mdns.RR_Header{Name: owner, Rrtype: rrtype, Class: classINET, Ttl: s.ttl}
	}
	if a.Pointer != "" {
		m.Answer = append(m.Answer, &mdns.PTR{Hdr: head(dns.TypePTR, name), Ptr: a.Pointer + "."})
	}
	rand.Shuffle(len(a.Targets), func(i, j int) { a.Targets[i], a.Targets[j] = a.Targets[j], a.Targets[i] })
	seen := map[string]bool{}
	for _, t := range a.Targets {
		target := t.Name + "."
		srv := &mdns.SRV{Hdr: head(dns.TypeSRV, name), Priority: 0, Weight: 1, Port: t.Port, Target: target}
		if !seen[srv.String()] {
			seen[srv.String()] = true
			m.Answer = append(m.Answer, srv)
		}
		if t.Addr.Is4() {
			m.Extra = append(m.Extra, &mdns.A{Hdr: head(dns.TypeA, target), A: net.IP(t.Addr.AsSlice())})
		} else {
			m.Extra = append(m.Extra, &mdns.AAAA{Hdr: head(dns.TypeAAAA, target), AAAA: net.IP(t.Addr.AsSlice())})
		}
	}
	if q.edns {
		m.SetEdns0(ownUDP, q.do)
	}
	return pack(&m, limit)
}

// pack encodes m, truncated to limit bytes. It returns nil on error.
func pack(m *mdns.Msg, limit int) []byte {
	m.Truncate(limit)
	out, err := m.Pack()
	if err != nil {
		return nil
	}
	return out
}
