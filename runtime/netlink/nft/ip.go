package nft

import (
	"net/netip"

	"golang.org/x/sys/unix"
)

// IP describes a version of IP.
type IP struct {
	Suffix       string // "4" or "6"; ends the names of its sets and chains
	Family       Family
	Source, Dest uint32 // offsets of the addresses in the header (RFC 791, RFC 8200)
	Size         uint32 // of an address, in bytes
	Type         uint32 // of an address in a set
}

// The versions of IP.
var (
	IPv4 = IP{"4", FamilyIPv4, 12, 16, 4, TypeIPv4}
	IPv6 = IP{"6", FamilyIPv6, 8, 24, 16, TypeIPv6}
	IPs  = []IP{IPv4, IPv6}
)

// IPOf returns the version of an address.
func IPOf(a netip.Addr) IP {
	if a.Is4() {
		return IPv4
	}
	return IPv6
}

// Match matches packets of this version in a table of the family inet.
func (ip IP) Match() Expr { return MetaIs(unix.NFT_META_NFPROTO, byte(ip.Family)) }

// UDPPeer matches UDP packets of this version to a port, and loads their source or destination address into R0.
func (ip IP) UDPPeer(port uint16, source bool) Expr {
	offset := ip.Dest
	if source {
		offset = ip.Source
	}
	return Seq(ip.Match(), Proto(unix.IPPROTO_UDP), DestPort(port), Network(offset, ip.Size, R0))
}

// AddAddrSets adds the sets name4 and name6, with the addresses of each version.
func (b *Batch) AddAddrSets(name string, addrs []netip.Addr) {
	for _, ip := range IPs {
		var list []Element
		for _, a := range addrs {
			if IPOf(a) == ip {
				list = append(list, Element{Key: a.AsSlice()})
			}
		}
		b.AddSet(Set{Name: name + ip.Suffix, KeyType: ip.Type, KeyLen: ip.Size})
		b.AddElements(name+ip.Suffix, list...)
	}
}
