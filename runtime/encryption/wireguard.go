package encryption

import (
	"bytes"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// The overhead of VXLAN in WireGuard. Inside are the Ethernet, VXLAN, UDP and IPv4 headers. Around them are WireGuard's header and tag
// (https://www.wireguard.com/protocol/, message type 4) and the UDP header. The outer IP header is not included.
const (
	wireGuardInside = 14 + 8 + 8 + 20
	wireGuardAround = 16 + 16 + 8
)

// tunnelNet contains the addresses inside WireGuard. Linux treats class E as unicast and no network routes it, so they cannot collide with
// the underlay. They exist only in the tunnel namespace.
var tunnelNet = netip.MustParsePrefix("240.0.0.0/4")

// TunnelNet returns the prefix of all tunnel addresses.
func TunnelNet() netip.Prefix { return tunnelNet }

// IsTunnel reports whether a is a tunnel address rather than an address on the underlay.
func IsTunnel(a netip.Addr) bool { return tunnelNet.Contains(a) }

// TunnelAddr returns the tunnel address of the device with a public key, made of 28 bits of the key's hash. If two keys collide, a host can
// use the kernel path with at most one of them.
func TunnelAddr(key [32]byte) netip.Addr {
	sum := sha256.Sum256(append([]byte("weave v1 wireguard address"), key[:]...))
	n := binary.BigEndian.Uint32(sum[:]) &^ (0xf << 28)
	if n == 0 || n == 1<<28-1 { // the network and broadcast addresses
		n ^= 2
	}
	var a [4]byte
	binary.BigEndian.PutUint32(a[:], 0xf<<28|n)
	return netip.AddrFrom4(a)
}

// TunnelPSK derives the preshared key of two devices from the X25519 secret of their hosts' identities. Only these two hosts can therefore
// run a tunnel between the devices. The order of a and b does not matter.
func TunnelPSK(shared []byte, a, b [32]byte) (psk [32]byte, err error) {
	if bytes.Compare(a[:], b[:]) > 0 {
		a, b = b, a
	}
	k, err := hkdf.Key(sha256.New, shared, nil, "weave v1 vxlan in wireguard"+string(a[:])+string(b[:]), len(psk))
	if err != nil {
		return psk, fmt.Errorf("derive preshared key: %w", err)
	}
	copy(psk[:], k)
	clear(k)
	return psk, nil
}

// TunnelMTU returns the MTU that the WireGuard device needs for container packets of mtu bytes. WireGuard does not pad beyond it.
func TunnelMTU(mtu int) int { return mtu + wireGuardInside }

// TunnelFit returns the largest container packet that VXLAN in WireGuard carries in an IP packet of size bytes.
func TunnelFit(size int, v6 bool) int { return ipPayload(size, v6) - wireGuardAround - wireGuardInside }

// TunnelPeer is one peer of the WireGuard device.
type TunnelPeer struct {
	Key      [32]byte // public key of the peer's device
	PSK      [32]byte
	Addr     netip.Addr     // TunnelAddr of Key; the peer's only allowed IP
	Endpoint netip.AddrPort // initial endpoint; WireGuard follows the peer if it moves
}

// Valid returns an error if the peer's key, address or endpoint is unusable.
func (p TunnelPeer) Valid() error {
	a := p.Endpoint.Addr()
	switch {
	case p.Key == [32]byte{}:
		return errors.New("tunnel: a peer without a key")
	case p.Addr != TunnelAddr(p.Key):
		return fmt.Errorf("tunnel: %v is not the address of the peer's key", p.Addr)
	case !p.Endpoint.IsValid() || p.Endpoint.Port() == 0 || a.IsUnspecified() || a.IsMulticast() || a.IsLoopback() || a.Zone() != "" || a.Is4In6() || IsTunnel(a):
		return fmt.Errorf("tunnel: %v is not the address of a host on a network", p.Endpoint)
	}
	return nil
}

// TunnelOp is the operation of a TunnelStep.
type TunnelOp uint8

// The operations, in the order they are done.
const (
	RemovePeer TunnelOp = iota + 1
	SetPeer
)

// TunnelStep changes one peer.
type TunnelStep struct {
	Op   TunnelOp
	Peer TunnelPeer
	// Known leaves the endpoint alone, because the kernel may have a newer one.
	Known bool
}

// PlanTunnel returns the steps from the seen to the wanted peers. Keys and addresses in want must be unique. Removals come first, because
// an address might otherwise move between two peers. A peer that differs only in its endpoint is not touched, so that no packet is lost.
//
// No order of steps can leak clear text: the device either encrypts for a peer or drops.
func PlanTunnel(want, seen []TunnelPeer) []TunnelStep {
	var steps []TunnelStep
	for _, s := range seen {
		if !slices.ContainsFunc(want, func(w TunnelPeer) bool { return w.Key == s.Key }) {
			steps = append(steps, TunnelStep{Op: RemovePeer, Peer: s})
		}
	}
	for _, w := range want {
		i := slices.IndexFunc(seen, func(s TunnelPeer) bool { return s.Key == w.Key })
		switch {
		case i < 0:
			steps = append(steps, TunnelStep{Op: SetPeer, Peer: w})
		case seen[i].Addr != w.Addr || seen[i].PSK != w.PSK:
			steps = append(steps, TunnelStep{Op: SetPeer, Peer: w, Known: seen[i].Endpoint.IsValid()})
		}
	}
	return steps
}
