package datapath

import (
	"encoding/binary"
	"net/netip"

	"weave.example/weave/peer"
	"weave.example/weave/peer/session"
	"weave.example/weave/peer/wire"
)

// Bytes of headers below a data message's plaintext: IP, UDP, the WireGuard
// header and its tag.
const (
	OverheadIPv4 = 20 + 8 + wire.DataOverhead
	OverheadIPv6 = 40 + 8 + wire.DataOverhead
	// OverheadRelay is what relaying adds to a plaintext: the relay header, and the inner message's header and tag.
	OverheadRelay = wire.RelayLen + wire.DataOverhead
)

const (
	// DefaultUnderlayMTU is assumed when the kernel reports no MTU.
	DefaultUnderlayMTU = 1500
	// StreamMTU is the MTU for messages inside TCP. TCP could carry any size, but larger messages would delay each other longer.
	StreamMTU = 1500
)

// Path is where a peer's messages go. It is immutable; the session loop
// replaces it.
type Path struct {
	Candidate peer.Candidate
	Via       *Remote    // relayed paths: the neighbour that relays
	conn      uint64     // stream paths: the control connection
	source    netip.Addr // this host's address; invalid if the kernel chooses
	fragments bool       // leads to a client, whose datagrams may be fragmented
	V6        bool
	MTU       int // as peer.PathMTU counts; for relays and streams as if the datagram were IPv4
	Limit     int // largest plaintext of one data message
}

func NewPath(addr netip.AddrPort, mtu int) *Path {
	p := &Path{Candidate: peer.Candidate{Kind: peer.CandidateDirect, Addr: addr}, V6: addr.Addr().Is6(), MTU: mtu}
	p.Limit = mtu - p.Overhead()
	return p
}

func NewRelayPath(via *Remote, mtu int) *Path {
	return &Path{Candidate: peer.Candidate{Kind: peer.CandidateRelay}, Via: via, MTU: mtu, Limit: mtu - OverheadIPv4}
}

func NewStreamPath(conn uint64, mtu int) *Path {
	return &Path{Candidate: peer.Candidate{Kind: peer.CandidateStream}, conn: conn, MTU: mtu, Limit: mtu - OverheadIPv4}
}

// Overhead returns the difference between the path's MTU and its largest plaintext.
func (p *Path) Overhead() int {
	if p.V6 {
		return OverheadIPv6
	}
	return OverheadIPv4
}

// sendContext holds everything needed to seal a plaintext for a peer and send it.
type sendContext struct {
	pair  *session.Keypair
	batch session.Batch // counters reserved for consecutive messages of pair, if begun
	path  *Path
	outer *session.Keypair // the session with the relay, or nil
	hop   *Path            // where the datagram goes: path itself, or the relay's link
	light bool             // send light messages (wire.LightBit)
	dst   peer.Name        // the final destination of a relayed message
}

// head and tail return the number of bytes that sealing adds before and after a plaintext.
func (c *sendContext) head() int {
	if c.outer == nil {
		return wire.DataHeaderLen
	}
	return wire.DataHeaderLen + wire.RelayLen + wire.DataHeaderLen
}

func (c *sendContext) tail() int {
	if c.outer == nil {
		return wire.TagLen
	}
	return 2 * wire.TagLen
}

// seal appends the sealed plaintext to dst.
func (c *sendContext) seal(dst, plaintext []byte) ([]byte, error) {
	if c.batch.Begun() {
		return c.batch.Seal(dst, plaintext), nil
	}
	return c.pair.SealAs(c.light, dst, plaintext)
}

// An origin is the source of a message and the destination of its reply. Messages from a relay or a control connection have no source
// address, so they get a synthetic one that the session machine treats like any other. It is in the discard-only prefix 100::/64 (RFC
// 6666), from which no datagram can come. With portRelay, the address holds the name of the peer behind the relay. With portStream, it
// holds the connection's number.
const (
	originPrefix = 0x0100_0000_0000_0000
	portRelay    = 1
	portStream   = 2
)

func RelayOrigin(n peer.Name) netip.AddrPort {
	var low [8]byte
	copy(low[2:], n[:])
	return origin(binary.BigEndian.Uint64(low[:]), portRelay)
}

func StreamOrigin(conn uint64) netip.AddrPort { return origin(conn, portStream) }

func origin(low uint64, port uint16) netip.AddrPort {
	var a [16]byte
	binary.BigEndian.PutUint64(a[:], originPrefix)
	binary.BigEndian.PutUint64(a[8:], low)
	return netip.AddrPortFrom(netip.AddrFrom16(a), port)
}

// IsSynthetic reports whether a is the synthetic origin of a relay or stream.
func IsSynthetic(a netip.AddrPort) bool {
	if !a.Addr().Is6() {
		return false
	}
	b := a.Addr().As16()
	return binary.BigEndian.Uint64(b[:]) == originPrefix
}

// CandidateOf returns the candidate path that an origin stands for.
func CandidateOf(from netip.AddrPort) peer.Candidate {
	switch {
	case !IsSynthetic(from):
		return peer.Candidate{Kind: peer.CandidateDirect, Addr: from}
	case from.Port() == portRelay:
		return peer.Candidate{Kind: peer.CandidateRelay}
	}
	return peer.Candidate{Kind: peer.CandidateStream}
}

// NameBehind returns the peer of a RelayOrigin, and ConnOf the connection of a StreamOrigin.
func NameBehind(from netip.AddrPort) (n peer.Name) {
	b := from.Addr().As16()
	copy(n[:], b[10:])
	return n
}

func ConnOf(from netip.AddrPort) uint64 {
	b := from.Addr().As16()
	return binary.BigEndian.Uint64(b[8:])
}
