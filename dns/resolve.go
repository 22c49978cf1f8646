package dns

import (
	"bytes"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// Query types (RFC 1035, 3596, 2782).
const (
	TypeA    uint16 = 1
	TypePTR  uint16 = 12
	TypeMX   uint16 = 15
	TypeAAAA uint16 = 28
	TypeSRV  uint16 = 33
)

// Record types for delegation and DNSSEC (RFC 1034, 4034).
const typeNS, typeSOA, typeDS, typeDNSKEY = 2, 6, 43, 48

// aboutZones reports whether qtype is one of these types. Validating resolvers query them for every ancestor of a name, starting with the
// top-level domain.
func aboutZones(qtype uint16) bool {
	return qtype == typeNS || qtype == typeSOA || qtype == typeDS || qtype == typeDNSKEY
}

// Verdict is the outcome of resolving a query.
type Verdict uint8

// Verdicts.
const (
	Forward  Verdict = iota // not in the domain: ask upstream servers
	Unknown                 // no such name: NXDOMAIN
	Nothing                 // the name or a subdomain exists, but has no record of this type: NOERROR
	Answered                // see the other fields of Answer
)

// Answer is the result of Resolve.
type Answer struct {
	Verdict Verdict
	Addrs   []byte     // TypeA and TypeAAAA: 4 or 16 bytes each
	Fit     *Addresses // with Addrs: as in Set
	Pointer string     // TypePTR, without the trailing dot; Resolve leaves it to its caller
	Targets []Target
	Holders *Set // from which Addrs or Targets are taken
}

// Target is one endpoint of a service.
type Target struct {
	Name  string // without the trailing dot
	Addr  netip.Addr
	Port  uint16
	Unfit bool // see Record.Health
}

// Resolve answers a query for a canonical name. A single-label name is looked up in the domain, except for delegation types, where it means
// a top-level domain. Names in the domain are never forwarded. Resolve does not allocate when it finds addresses.
func (x *Index) Resolve(d Domain, name []byte, qtype uint16) Answer {
	a := x.resolve(d, name, qtype)
	if a.Verdict == Unknown {
		a.Verdict = x.Absent(d, name)
	}
	return a
}

// Absent returns the verdict on a name in the domain that has no records: Nothing if there are names below it, otherwise Unknown. The
// difference matters because NXDOMAIN also denies all names below (RFC 8020).
func (x *Index) Absent(d Domain, name []byte) Verdict {
	if bytes.IndexByte(name, '.') < 0 {
		if x.encloses(d, name) {
			return Nothing
		}
		name = slices.Concat(name, []byte("."), []byte(d))
	}
	if x.anyBelow(name) || x.anyService(name) {
		return Nothing
	}
	return Unknown
}

// Contradicts reports whether an upstream NXDOMAIN for a forwarded query would deny names that weave serves. It returns false for DNSSEC
// types, because a validator needs those denials as they were signed.
func (x *Index) Contradicts(d Domain, name []byte, qtype uint16) bool {
	return qtype != typeDS && qtype != typeDNSKEY && x.encloses(d, name)
}

// encloses reports whether a name is above the domain, or is the reverse name of a subnet or an address that has names.
func (x *Index) encloses(d Domain, name []byte) bool {
	if Domain(name).Holds(string(d)) {
		return true
	}
	if string(name) == "arpa" {
		return x.Len() > 0
	}
	subnet, ok := parseReverseZone(string(name))
	return ok && x.anyIn(subnet)
}

// anyService reports whether a name is _proto.NAME, and NAME has a service of that protocol.
func (x *Index) anyService(name []byte) bool {
	label, rest, _ := bytes.Cut(name, []byte("."))
	proto, ok := bytes.CutPrefix(label, []byte("_"))
	return ok && slices.ContainsFunc(x.under(string(rest)), func(o Owned) bool {
		return slices.ContainsFunc(o.Services, func(v Service) bool { return v.Proto == string(proto) })
	})
}

func (x *Index) resolve(d Domain, name []byte, qtype uint16) Answer {
	if len(name) == 0 {
		return Answer{Verdict: Forward}
	}
	if bytes.IndexByte(name, '.') < 0 {
		if aboutZones(qtype) {
			return Answer{Verdict: Forward}
		}
		if len(name) > MaxLabel || len(name)+1+len(d) > MaxName {
			return Answer{Verdict: Unknown}
		}
		var full [MaxLabel + 1 + MaxName]byte
		n := copy(full[:], name)
		full[n] = '.'
		n += 1 + copy(full[n+1:], d)
		return x.ours(full[:n], qtype)
	}
	switch {
	case string(name) == string(d):
		return Answer{Verdict: Nothing}
	case d.holdsBytes(name):
		return x.ours(name, qtype)
	}
	return x.reverse(name, qtype)
}

// allPrefix before a name stands for all of its holders, fit or not, as in Swarm.
const allPrefix = "tasks."

// holders returns the entries of a qualified name, or nil. all reports that it found them by allPrefix.
func (x *Index) holders(name []byte) (s *Set, all bool) {
	if s = x.Name(name); s != nil {
		return s, false
	}
	if rest, ok := bytes.CutPrefix(name, []byte(allPrefix)); ok {
		return x.Name(rest), true
	}
	return nil, false
}

func (x *Index) ours(name []byte, qtype uint16) Answer {
	s, all := x.holders(name)
	switch {
	case s == nil:
		return x.service(name, qtype)
	case len(s.Of(qtype)) == 0:
		return Answer{Verdict: Nothing}
	case all:
		return Answer{Verdict: Answered, Addrs: s.Of(qtype), Holders: s}
	}
	return Answer{Verdict: Answered, Addrs: s.Of(qtype), Fit: s.Fit, Holders: s}
}

// service resolves _service._proto.NAME (RFC 2782).
func (x *Index) service(name []byte, qtype uint16) Answer {
	parts := strings.SplitN(string(name), ".", 3)
	if len(parts) < 3 || !strings.HasPrefix(parts[0], "_") || !strings.HasPrefix(parts[1], "_") {
		return Answer{Verdict: Unknown}
	}
	s, all := x.holders([]byte(parts[2]))
	if s == nil {
		return Answer{Verdict: Unknown}
	}
	want, proto := parts[0][1:], parts[1][1:]
	var targets []Target
	for _, o := range s.Entries {
		for _, v := range o.Services {
			if v.Proto == proto && (strings.EqualFold(v.Name, want) || strconv.Itoa(int(v.Port)) == want) {
				targets = append(targets, Target{Name: o.Name, Addr: o.Addr, Port: v.Port, Unfit: o.Health != "" && !all})
			}
		}
	}
	switch {
	case len(targets) == 0:
		return Answer{Verdict: Unknown}
	case qtype != TypeSRV:
		return Answer{Verdict: Nothing}
	}
	return Answer{Verdict: Answered, Targets: targets, Holders: s}
}

// reverse resolves a reverse name. It forwards queries for addresses without a name in the index, and for all other names. The name
// of an address depends on who asks, so it is left to Pointer.
func (x *Index) reverse(name []byte, qtype uint16) Answer {
	subnet, ok := parseReverseZone(string(name))
	if !ok || aboutZones(qtype) || !x.anyIn(subnet) {
		return Answer{Verdict: Forward}
	}
	return Answer{Verdict: Nothing}
}

// parseReverseZone returns the subnet that a reverse name in lower case stands for: 10.32.0.0/16 for 32.10.in-addr.arpa (RFC 1035, 3.5;
// RFC 3596, 2.5).
func parseReverseZone(name string) (subnet netip.Prefix, ok bool) {
	width, base, size := 8, 10, 4 // bits per label, base of its digits, bytes per address
	rest, ok := strings.CutSuffix(name, "in-addr.arpa")
	if !ok {
		width, base, size = 4, 16, 16
		rest, ok = strings.CutSuffix(name, "ip6.arpa")
	}
	var b [16]byte
	bits := 0
	for ; ok && rest != ""; bits += width {
		if rest, ok = strings.CutSuffix(rest, "."); !ok || bits == 8*size {
			return subnet, false
		}
		label := rest[strings.LastIndexByte(rest, '.')+1:]
		rest = rest[:len(rest)-len(label)]
		n, err := strconv.ParseUint(label, base, width)
		ok = err == nil && strconv.FormatUint(n, base) == label
		b[bits/8] |= byte(n) << (8 - width - bits%8)
	}
	a, _ := netip.AddrFromSlice(b[:size])
	return netip.PrefixFrom(a, bits), ok && !a.Is4In6()
}
