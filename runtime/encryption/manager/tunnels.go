package manager

import (
	"errors"
	"log/slog"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"golang.org/x/crypto/curve25519"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/peer"
	"weave.example/weave/peer/session"
	"weave.example/weave/runtime/encryption"
)

// tunnelKeyless is how long a peer without a session stays in the WireGuard device after its password was retired. It equals the
// lifetime of IPsec states without a daemon.
const tunnelKeyless = 5 * time.Minute

// WireGuardKernel is the kernel's WireGuard device. *wireguard.Device implements it.
type WireGuardKernel interface {
	Key() [32]byte
	Peers() ([]encryption.TunnelPeer, error)
	SetPeers(want []encryption.TunnelPeer) (failed []netip.Addr, err error)
}

// Tunnels manages the peers of the WireGuard device, by their tunnel addresses. It belongs to the goroutine of its Manager.
//
// A peer is added before anything is sent to it, and removed after traffic has stopped. The two kernels negotiate their own keys. The
// preshared key is derived from the identities of the two hosts.
type Tunnels struct {
	kernel WireGuardKernel // nil if there is no device; off has the reason
	off    string
	log    *slog.Logger
	secret [32]byte // this host's X25519 private key

	on   map[netip.Addr]*tunnelled
	done []encryption.TunnelPeer // last state passed to the kernel
	refusal
}

// tunnelled is one peer of the device.
type tunnelled struct {
	peer  session.PublicKey // zero for an adopted entry whose peer is not known yet
	want  encryption.TunnelPeer
	keyed time.Time // when it last had a session or a password of this host
	left  bool      // it has left the kernel path
	attempt
}

// NoTunnels returns the Tunnels of a host that has no WireGuard, for the given reason.
func NoTunnels(why string) *Tunnels {
	return &Tunnels{off: why, on: map[netip.Addr]*tunnelled{}}
}

// OpenTunnels returns Tunnels that adopt the device's peers from an earlier daemon.
func OpenTunnels(kernel WireGuardKernel, secret [32]byte, now time.Time, log *slog.Logger) *Tunnels {
	t := &Tunnels{kernel: kernel, log: log, secret: secret, on: map[netip.Addr]*tunnelled{}}
	seen, err := kernel.Peers()
	if err != nil {
		failure.Note(log, err, "cannot list the WireGuard device's peers; the kernel path does without WireGuard until weave restarts")
		return NoTunnels(err.Error())
	}
	t.done = seen
	for _, p := range seen {
		if p.Valid() == nil {
			t.on[p.Addr] = &tunnelled{want: p, keyed: now}
		}
	}
	return t
}

// Key returns the device's public key, or zero if there is no device.
func (t *Tunnels) Key() (k peer.TunnelKey) {
	if t.kernel != nil {
		k = t.kernel.Key()
	}
	return k
}

// refuses returns why there can be no tunnel to the device with this key, or "".
func (t *Tunnels) refuses(key peer.TunnelKey) string {
	switch {
	case t.kernel == nil:
		return "here " + t.off
	case key.IsZero():
		return "the other end's kernel has no WireGuard for it"
	case encryption.TunnelAddr(key) == encryption.TunnelAddr(t.Key()):
		return "the other end's WireGuard has our address"
	}
	return ""
}

// Raise adds a peer to the device at the next Apply. p is nil if the peer is gone.
func (t *Tunnels) Raise(a netip.Addr, p *Peer, endpoint netip.AddrPort, now time.Time) {
	on := &tunnelled{keyed: now}
	if old := t.on[a]; old != nil {
		on.attempt = old.again()
	}
	t.on[a] = on
	err := errors.New("it is gone")
	if p != nil {
		on.peer = p.Key
		on.want = encryption.TunnelPeer{Key: p.Tunnel, Addr: a, Endpoint: endpoint}
		if on.want.PSK, err = t.psk(p); err == nil {
			err = on.want.Valid()
		}
	}
	if err != nil {
		on.broken, on.failed, on.why = true, now, "encrypted, and no tunnel to it can be made: "+err.Error()
	}
}

// psk returns the preshared key for a peer.
func (t *Tunnels) psk(p *Peer) (psk [32]byte, err error) {
	shared, err := curve25519.X25519(t.secret[:], p.Key[:])
	if err != nil {
		return psk, err
	}
	defer clear(shared)
	return encryption.TunnelPSK(shared, t.Key(), p.Tunnel)
}

// claim assigns an adopted address to a peer, unless the peer has another device by now.
func (t *Tunnels) claim(a netip.Addr, p Peer) {
	on := t.on[a]
	if on == nil || on.left || on.peer != (session.PublicKey{}) || on.want.Key != p.Tunnel {
		return
	}
	if psk, err := t.psk(&p); err == nil {
		on.peer, on.want.PSK = p.Key, psk
	}
}

// apply passes the desired peers to the kernel if they have changed. live reports whether a peer has a session.
func (t *Tunnels) apply(live func(session.PublicKey) bool, now time.Time) {
	if t.kernel == nil {
		return
	}
	var want []encryption.TunnelPeer
	for a, on := range t.on {
		if live(on.peer) {
			on.keyed = now
		}
		switch {
		case on.left && on.over(now):
			delete(t.on, a)
		case !on.left && now.Sub(on.keyed) <= tunnelKeyless && on.want.Valid() == nil:
			want = append(want, on.want)
		}
	}
	slices.SortFunc(want, func(a, b encryption.TunnelPeer) int { return a.Addr.Compare(b.Addr) })
	if t.due(now) || !reflect.DeepEqual(want, t.done) {
		t.pass(want, now)
	}
	owed := false
	for _, on := range t.on {
		owed = owed || on.owed
	}
	t.end(t.log, textTunnels, owed)
}

const textTunnels = "cannot update the peers of the WireGuard device; frames to some peers may go through user space"

// pass gives the kernel the desired peers.
func (t *Tunnels) pass(want []encryption.TunnelPeer, now time.Time) {
	t.done = want
	failed, err := t.kernel.SetPeers(want)
	t.result(t.log, textTunnels, err, now)
	for a, on := range t.on {
		if on.want.Valid() == nil {
			on.record(slices.Contains(failed, a), !on.left, err, now)
		}
	}
}
