package pcapfilter

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"math/bits"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/net/bpf"
)

// qualifiers are the keywords before a value, such as "tcp dst port".
type qualifiers struct {
	protocol  string
	direction direction
	kind      string
}

// primitive reads a term without operators.
func (p *parser) primitive() (condition, error) {
	inherited := p.last
	p.last = qualifiers{}
	if word := p.accept("less", "greater"); word != "" {
		n, err := p.number("a length", math.MaxUint32)
		if word == "less" {
			return test{code: length(), is: bpf.JumpLessOrEqual, value: n}, err
		}
		return test{code: length(), is: bpf.JumpGreaterOrEqual, value: n}, err
	}
	var q qualifiers
	if p.peek(0) == "ether" || protocol(p.peek(0)) != nil {
		q.protocol = p.next()
	}
	if word := p.accept("broadcast", "multicast"); word != "" {
		return group(q.protocol, word)
	}
	directed := p.peek(0) == "src" || p.peek(0) == "dst"
	if directed {
		q.direction = p.direction()
	}
	switch q.kind = p.accept("host", "net", "port", "portrange", "proto"); {
	case q.kind != "", directed:
		q.kind = cmp.Or(q.kind, "host")
	case q.protocol == "ether":
		return nil, p.expected(`host, src, dst or proto after "ether"`)
	case q.protocol != "":
		return protocol(q.protocol), nil
	case inherited.kind == "":
		return nil, p.expected("a keyword such as host, net, port, tcp or icmp")
	default:
		q = inherited
	}
	p.last = q
	return p.value(q)
}

func (p *parser) direction() direction {
	first := p.next()
	if op, second := p.peek(0), p.peek(1); second != first && (second == "src" || second == "dst") {
		if p.accept("or", "||", "and", "&&") != "" {
			if p.next(); op == "or" || op == "||" {
				return eitherEnd
			}
			return bothEnds
		}
	}
	if first == "src" {
		return source
	}
	return destination
}

// group returns the condition for "broadcast" or "multicast".
func group(protocol, word string) (condition, error) {
	switch cmp.Or(protocol, "ether") + " " + word {
	case "ether broadcast":
		return macAt(0, bytes.Repeat([]byte{0xff}, 6)), nil
	case "ether multicast":
		return test{code: load(0, 1), is: bpf.JumpBitsSet, value: 1}, nil
	case "ip multicast":
		return allOf{network("ip"), test{code: load(networkAt+16, 1), is: bpf.JumpGreaterOrEqual, value: 224}}, nil
	case "ip6 multicast":
		return allOf{network("ip6"), equals(networkAt+24, 1, 0xff)}, nil
	}
	return nil, mismatch(protocol, word)
}

func mismatch(first, second string) error {
	return fmt.Errorf(`%q cannot qualify %q; put "and" between two conditions`, first, second)
}

// value reads what follows qualifiers.
func (p *parser) value(q qualifiers) (condition, error) {
	switch {
	case slices.Contains([]string{"(", "not", "!"}, p.peek(0)):
		return p.term()
	case q.kind == "proto":
		return p.protocolNumber(q)
	case q.kind == "port", q.kind == "portrange":
		return p.ports(q)
	case q.kind == "host" && q.protocol == "ether":
		mac, err := net.ParseMAC(p.peek(0))
		if err != nil || len(mac) != 6 {
			return nil, p.expected("a MAC address")
		}
		p.next()
		return q.direction.of(macAt(6, mac), macAt(0, mac)), nil
	case q.protocol != "" && etherTypes[q.protocol] == 0:
		return nil, mismatch(q.protocol, q.kind)
	}
	read, word := p.host, p.peek(0)
	if q.kind == "net" {
		read = p.subnet
	}
	prefixes, err := read()
	if err != nil {
		return nil, err
	}
	c := addresses(q.protocol, q.direction, prefixes)
	if len(c) == 0 {
		return nil, fmt.Errorf("%q has no address for %s", word, cmp.Or(q.protocol, "ip or ip6"))
	}
	return c, nil
}

func (p *parser) protocolNumber(q qualifiers) (condition, error) {
	names, most := ipProtocols, uint32(math.MaxUint8)
	switch {
	case q.direction != eitherEnd:
		return nil, mismatch("src or dst", q.kind)
	case q.protocol == "ether":
		names, most = etherTypes, math.MaxUint16
	case q.protocol != "" && q.protocol != "ip" && q.protocol != "ip6":
		return nil, mismatch(q.protocol, q.kind)
	}
	n, named := names[strings.TrimPrefix(p.peek(0), `\`)]
	var err error
	if named {
		p.next()
	} else {
		n, err = p.number("a protocol", most)
	}
	v4, v6 := protocolV4(n), protocolV6(n)
	return map[string]condition{"ether": etherType(n), "ip": v4, "ip6": v6, "": anyOf{v4, v6}}[q.protocol], err
}

func (p *parser) ports(q qualifiers) (condition, error) {
	protocols := []string{"tcp", "udp", "sctp"}
	if slices.Contains(protocols, q.protocol) {
		protocols = []string{q.protocol}
	} else if q.protocol != "" {
		return nil, mismatch(q.protocol, q.kind)
	}
	if q.kind == "port" {
		n, err := p.number("a port", math.MaxUint16)
		return ports(protocols, q.direction, n, n), err
	}
	from, to, _ := strings.Cut(p.peek(0), "-")
	low, lowErr := strconv.ParseUint(from, 10, 16)
	high, highErr := strconv.ParseUint(cmp.Or(to, from), 10, 16)
	if lowErr != nil || highErr != nil {
		return nil, p.expected("ports such as 8000-8080")
	}
	p.next()
	return ports(protocols, q.direction, uint32(min(low, high)), uint32(max(low, high))), nil
}

// number reads a decimal, octal or hexadecimal number.
func (p *parser) number(what string, most uint32) (uint32, error) {
	n, err := strconv.ParseUint(p.peek(0), 0, 32)
	if err != nil || n > uint64(most) {
		return 0, p.expected(fmt.Sprintf("%s (a number up to %d)", what, most))
	}
	p.next()
	return uint32(n), nil
}

// host reads an address or a name. A backslash makes a name of a keyword.
func (p *parser) host() (prefixes []netip.Prefix, err error) {
	word := strings.TrimPrefix(p.peek(0), `\`)
	if !strings.ContainsFunc(word, func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }) && word != "::" {
		return nil, p.expected("an address or a name")
	}
	if p.next(); p.peek(0) == "/" {
		return nil, fmt.Errorf(`a subnet needs "net" before it: net %s/%s`, word, p.peek(1))
	}
	addr, err := netip.ParseAddr(word)
	list := []netip.Addr{addr}
	if err != nil {
		list, err = p.resolve(word)
	}
	for _, a := range list {
		prefixes = append(prefixes, netip.PrefixFrom(a, a.BitLen()))
	}
	return prefixes, err
}

// subnet reads 10.32.0.0/12, 10.32.0.0 mask 255.240.0.0, or 10.32 for a /16.
func (p *parser) subnet() ([]netip.Prefix, error) {
	word, missing := p.peek(0), 0
	if !strings.Contains(word, ":") {
		missing = max(0, 3-strings.Count(word, "."))
	}
	addr, err := netip.ParseAddr(word + strings.Repeat(".0", missing))
	if err != nil {
		return nil, p.expected("a subnet such as 10.32.0.0/12")
	}
	p.next()
	size := uint32(addr.BitLen() - 8*missing)
	switch p.accept("/", "mask") {
	case "/":
		size, err = p.number("a prefix length", uint32(addr.BitLen()))
	case "mask":
		size, err = p.mask()
	}
	prefix := netip.PrefixFrom(addr, int(size))
	if err == nil && prefix != prefix.Masked() {
		err = fmt.Errorf("%s has host bits; the subnet is %s", prefix, prefix.Masked())
	}
	return []netip.Prefix{prefix}, err
}

// mask reads an IPv4 mask and returns its length.
func (p *parser) mask() (uint32, error) {
	if addr, _ := netip.ParseAddr(p.peek(0)); addr.Is4() {
		if hosts := ^binary.BigEndian.Uint32(addr.AsSlice()); hosts&(hosts+1) == 0 {
			p.next()
			return uint32(bits.LeadingZeros32(hosts)), nil
		}
	}
	return 0, p.expected("a mask such as 255.255.0.0")
}
