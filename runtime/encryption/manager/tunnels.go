package manager

import (
	"errors"
	"log/slog"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"golang.org/x/crypto/curve25519"

	"weave.example/weave/peer"
	"weave.example/weave/peer/session"
	"weave.example/weave/runtime/encryption"
)

// tunnelKeyless is how long a peer stays in the kernel's WireGuard that there is no session with, one whose password was retired
// say: as long as the kernel's IPsec keeps keys without a daemon.
const tunnelKeyless = 5 * time.Minute

// tunneler is the kernel's WireGuard; *netlink.WireGuard is one.
type WireGuardKernel interface {
	Key() [32]byte
	Peers() ([]encryption.TunnelPeer, error)
	SetPeers(want []encryption.TunnelPeer) (failed []netip.Addr, err error)
}

// Tunnels have VXLAN with peers that must be encrypted go through the kernel's WireGuard. They are to tunnel addresses what IPsec policies
// are to those of the underlay, and belong to the session loop.
//
// A peer is there before anything is sent to it, and gone after that has ended. For keys the two kernels see themselves; the
// preshared one is from the two identities.
type Tunnels struct {
	kernel WireGuardKernel // nil: there is none, and off says why
	off    string
	log    *slog.Logger
	secret [32]byte // X25519, of our identity

	on   map[netip.Addr]*tunnelled
	done []encryption.TunnelPeer // as the kernel was told last
}

// tunnelled is one peer of the device.
type tunnelled struct {
	peer   session.PublicKey // zero: not known, as an earlier daemon left it
	want   encryption.TunnelPeer
	keyed  time.Time // when there was a session with it last
	left   bool      // it is not on the path any more
	broken bool      // the kernel refused it
	failed time.Time // when it did last
	why    string    // that
}

// NoTunnels are those of a host without WireGuard.
func NoTunnels(why string) *Tunnels {
	return &Tunnels{off: why, on: map[netip.Addr]*tunnelled{}}
}

// OpenTunnels takes over the peers that an earlier daemon has left.
func OpenTunnels(kernel WireGuardKernel, secret [32]byte, now time.Time, log *slog.Logger) *Tunnels {
	t := &Tunnels{kernel: kernel, log: log, secret: secret, on: map[netip.Addr]*tunnelled{}}
	seen, err := kernel.Peers()
	if err != nil {
		log.Warn("the kernel's WireGuard cannot be used", "err", err)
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

// Key is what others must know of ours; zero: there is none.
func (t *Tunnels) Key() (k peer.TunnelKey) {
	if t.kernel != nil {
		k = t.kernel.Key()
	}
	return k
}

// refuses says why there can be no tunnel with a peer that has a key; nothing if there can be.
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

// trouble is why a peer could not be made a little while ago.
func (t *Tunnels) trouble(a netip.Addr) string {
	if on := t.on[a]; on != nil && on.why != "" && time.Since(on.failed) < retryAfter {
		return on.why
	}
	return ""
}

// has tells whether there is a tunnel to an address that is on the path, or being tried.
func (t *Tunnels) has(a netip.Addr) bool {
	on := t.on[a]
	return on != nil && !on.left
}

// Raise makes a peer one of the device's; nil: it is not known any more.
func (t *Tunnels) Raise(a netip.Addr, p *Peer, endpoint netip.AddrPort, now time.Time) {
	on := &tunnelled{keyed: now}
	if old := t.on[a]; old != nil {
		on.failed, on.why = old.failed, old.why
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

// psk is the preshared key with a peer.
func (t *Tunnels) psk(p *Peer) (psk [32]byte, err error) {
	shared, err := curve25519.X25519(t.secret[:], p.Key[:])
	if err != nil {
		return psk, err
	}
	defer clear(shared)
	return encryption.TunnelPSK(shared, t.Key(), p.Tunnel)
}

// claim notes whose an address is that an earlier daemon left. A peer with another device by now is another's.
func (t *Tunnels) claim(a netip.Addr, p Peer) {
	on := t.on[a]
	if on == nil || on.left || on.peer != (session.PublicKey{}) || on.want.Key != p.Tunnel {
		return
	}
	if psk, err := t.psk(&p); err == nil {
		on.peer, on.want.PSK = p.Key, psk
	}
}

// lower takes a peer away.
func (t *Tunnels) lower(a netip.Addr) {
	if on := t.on[a]; on != nil {
		on.left = true
	}
}

// apply makes the device's peers what they are to be now, if that is another than before. live tells with whom there are sessions.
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
		case on.left && now.Sub(on.failed) > retryAfter:
			delete(t.on, a)
		case !on.left && now.Sub(on.keyed) <= tunnelKeyless && on.want.Valid() == nil:
			want = append(want, on.want)
		}
	}
	slices.SortFunc(want, func(a, b encryption.TunnelPeer) int { return a.Addr.Compare(b.Addr) })
	if reflect.DeepEqual(want, t.done) {
		return
	}
	t.done = want
	failed, err := t.kernel.SetPeers(want)
	if err != nil {
		t.log.Warn("the kernel's WireGuard is not as it should be", "peers", failed, "err", err)
	}
	for a, on := range t.on {
		if on.want.Valid() != nil {
			continue
		}
		if on.broken = slices.Contains(failed, a); on.broken {
			on.failed, on.why = now, "encrypted, and the kernel refuses: "+err.Error()
		}
	}
}

// broken tells that an address is not to be used although the core has it.
func (t *Tunnels) broken(a netip.Addr) bool {
	on := t.on[a]
	return on != nil && on.broken
}
