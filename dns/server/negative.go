package server

import (
	"encoding/binary"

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
