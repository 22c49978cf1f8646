package manager

import (
	"errors"
	"log/slog"
	"math"
	"net/netip"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"weave.example/weave/peer"
	"weave.example/weave/runtime/encryption"
)

// tunnelKernel is a WireGuard device that records its calls.
type tunnelKernel struct {
	key    [32]byte
	calls  [][]encryption.TunnelPeer
	refuse netip.Addr
	left   []encryption.TunnelPeer
}

func (k *tunnelKernel) Key() [32]byte                           { return k.key }
func (k *tunnelKernel) Peers() ([]encryption.TunnelPeer, error) { return k.left, nil }

func (k *tunnelKernel) SetPeers(want []encryption.TunnelPeer) (failed []netip.Addr, err error) {
	k.calls = append(k.calls, want)
	for _, p := range want {
		if p.Addr == k.refuse {
			failed, err = append(failed, p.Addr), errors.New("out of memory")
		}
	}
	return failed, err
}

// last returns the peers of the latest call.
func (k *tunnelKernel) last() []encryption.TunnelPeer {
	if len(k.calls) == 0 {
		return nil
	}
	return k.calls[len(k.calls)-1]
}

var tunnelEndpoint = netip.AddrPortFrom(encryptionThere, 6785)

// withTunnels returns a Manager with a WireGuard device and without IPsec.
func withTunnels(t *testing.T, k *tunnelKernel, secret [32]byte) *Manager {
	t.Helper()
	none := encryption.IPsecSupport{IPv4: "no IPsec", IPv6: "no IPsec"}
	s := newTestEncryption(t, &fakeIPsec{}, none)
	s.Tunnels = OpenTunnels(k, secret, time.Now(), slog.New(slog.DiscardHandler))
	return s
}

func tunnelledPeer(e *encryptionSession, key peer.TunnelKey) *Peer {
	p := encryptedPeer(e)
	p.Tunnel = key
	return p
}

// A peer is in the device from Raise to Lower, with the same preshared key at both ends. Without a session it stays for a while.
func TestTunnelOfPeer(t *testing.T) {
	a, b := encryptionHandshake(t)
	now := time.Now()
	ka, kb := &tunnelKernel{key: [32]byte{1}}, &tunnelKernel{key: [32]byte{2}}
	sa, sb := withTunnels(t, ka, a.private), withTunnels(t, kb, b.private)
	toB, toA := encryption.TunnelAddr(kb.key), encryption.TunnelAddr(ka.key)
	sa.Tunnels.Raise(toB, tunnelledPeer(b, kb.key), tunnelEndpoint, now)
	sb.Tunnels.Raise(toA, tunnelledPeer(a, ka.key), tunnelEndpoint, now)
	sa.Apply(now)
	sb.Apply(now)
	wa, wb := ka.last(), kb.last()
	if len(wa) != 1 || len(wb) != 1 || wa[0].PSK != wb[0].PSK || wa[0].PSK == ([32]byte{}) {
		t.Fatalf("%d and %d peers, or not one preshared key", len(wa), len(wb))
	}
	if wa[0].Key != kb.key || wa[0].Addr != toB || wa[0].Endpoint != tunnelEndpoint || !sa.Has(toB) {
		t.Errorf("%v at %v", wa[0].Addr, wa[0].Endpoint)
	}
	sa.Learn(a.pair, now)
	now = now.Add(keyLife)
	sa.Apply(now)
	now = now.Add(tunnelKeyless)
	sa.Apply(now)
	if len(ka.calls) != 1 {
		t.Errorf("told anew although there was a session: %d peers", len(ka.last()))
	}
	now = now.Add(time.Hour)
	sa.Hold(toB, time.Time{}, true, now)
	sa.Apply(now)
	if len(ka.calls) != 1 {
		t.Error("a stalled peer went although it has the password")
	}
	sa.Hold(toB, time.Time{}, false, now.Add(tunnelKeyless))
	sa.Apply(now.Add(tunnelKeyless))
	if len(ka.calls) != 1 {
		t.Error("the peer went with its session; a new one may be on its way")
	}
	sa.Apply(now.Add(tunnelKeyless + 1))
	if len(ka.calls) != 2 || len(ka.last()) != 0 {
		t.Error("the peer stays without a session")
	}
	sb.Lower(toA, now)
	if len(kb.calls) != 1 || sb.Has(toA) {
		t.Error("the peer is gone before the kernel was told, or is to stay")
	}
	sb.Apply(now)
	if len(kb.calls) != 2 || len(kb.last()) != 0 {
		t.Error("the peer stays after it has left")
	}
}

// A peer that the kernel refuses is reported, not used, and not retried at once. Other peers are unaffected.
func TestTunnelRefused(t *testing.T) {
	a, b := encryptionHandshake(t)
	key, other := peer.TunnelKey{2}, peer.TunnelKey{3}
	k := &tunnelKernel{key: [32]byte{1}, refuse: encryption.TunnelAddr(key)}
	s := withTunnels(t, k, a.private)
	now := time.Now()
	s.Tunnels.Raise(k.refuse, tunnelledPeer(b, key), tunnelEndpoint, now)
	s.Tunnels.Raise(encryption.TunnelAddr(other), tunnelledPeer(b, other), tunnelEndpoint, now)
	s.Apply(now)
	if got := s.Without([]netip.Addr{k.refuse, encryption.TunnelAddr(other), encryptionThere}); !slices.Equal(got, []netip.Addr{encryption.TunnelAddr(other), encryptionThere}) {
		t.Errorf("used: %v", got)
	}
	direct := []netip.Addr{encryptionThere}
	for _, c := range []struct {
		key peer.TunnelKey
		why string
	}{
		{other, ""},
		{key, "encrypted, and the kernel refuses: out of memory"},
		{k.key, "encrypted, and here no IPsec; the other end's WireGuard has our address"},
		{peer.TunnelKey{}, "encrypted, and here no IPsec; the other end's kernel has no WireGuard for it"},
	} {
		froms, why := s.Place(Peer{Tunnel: c.key}, direct)
		if why != c.why || (why == "") != slices.Equal(froms, []netip.Addr{encryption.TunnelAddr(c.key)}) {
			t.Errorf("%x: %v, %q, want %q", c.key[:1], froms, why, c.why)
		}
	}
	nowhere := peer.TunnelKey{4}
	s.Tunnels.Raise(encryption.TunnelAddr(nowhere), tunnelledPeer(b, nowhere), netip.AddrPort{}, now)
	s.Apply(now)
	if got := s.Without([]netip.Addr{encryption.TunnelAddr(nowhere)}); len(got) > 0 || len(k.last()) != 2 {
		t.Errorf("a peer that is nowhere is used: %v, %d peers", got, len(k.last()))
	}
}

// Adopted peers are left alone until they are claimed or found to be unwanted.
func TestTunnelsAdopted(t *testing.T) {
	a, b := encryptionHandshake(t)
	now := time.Now()
	key, gone := peer.TunnelKey{2}, peer.TunnelKey{3}
	k := &tunnelKernel{key: [32]byte{1}}
	before := withTunnels(t, k, a.private)
	for _, one := range []peer.TunnelKey{key, gone} {
		before.Tunnels.Raise(encryption.TunnelAddr(one), tunnelledPeer(b, one), tunnelEndpoint, now)
	}
	before.Apply(now)
	k.left, k.calls = slices.Clone(k.last()), nil
	moved := netip.MustParseAddrPort("192.0.2.99:1024")
	for i := range k.left {
		k.left[i].Endpoint = moved
	}
	s := withTunnels(t, k, a.private)
	at := encryption.TunnelAddr(key)
	if !s.Has(at) || !s.Has(encryption.TunnelAddr(gone)) {
		t.Fatal("not adopted")
	}
	s.Apply(now)
	s.Claim(at, *tunnelledPeer(b, key))
	s.Claim(encryption.TunnelAddr(gone), *tunnelledPeer(b, peer.TunnelKey{9}))
	s.Apply(now)
	if len(k.calls) != 0 {
		t.Errorf("the kernel was told of %d peers", len(k.last()))
	}
	s.Keep([]netip.Addr{at}, now)
	s.Apply(now)
	if w := k.last(); len(w) != 1 || w[0].Addr != at || w[0].Endpoint != moved {
		t.Errorf("%d peers after one was not wanted any more", len(w))
	}
	if s.Has(encryption.TunnelAddr(gone)) {
		t.Error("it is thought to be there still")
	}
}

// A tunnel address becomes invalid when the peer's device changes. An ESP address does not.
func TestTunnelLasts(t *testing.T) {
	a, _ := encryptionHandshake(t)
	s := withTunnels(t, &tunnelKernel{key: [32]byte{1}}, a.private)
	key := peer.TunnelKey{2}
	at := encryption.TunnelAddr(key)
	for _, c := range []struct {
		key  peer.TunnelKey
		at   netip.Addr
		want bool
	}{{key, at, true}, {peer.TunnelKey{3}, at, false}, {peer.TunnelKey{}, at, false}, {peer.TunnelKey{}, encryption.TunnelAddr(peer.TunnelKey{}), false}, {peer.TunnelKey{}, encryptionThere, true}} {
		if got := s.Lasts(Peer{Tunnel: c.key}, c.at); got != c.want {
			t.Errorf("at %v with key %x: %v", c.at, c.key[:1], got)
		}
	}
}

// Both ends choose the same method, whatever they support and however their addresses are ordered. They choose ESP if both have it for a
// working address, and never a method that either lacks.
func TestChooseSealing(t *testing.T) {
	v4, v6 := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("2001:db8::1")
	rapid.Check(t, func(t *rapid.T) {
		caps := rapid.SampledFrom([]peer.Capability{0, peer.CapESP4, peer.CapESP6, peer.CapESP4 | peer.CapESP6})
		ours, theirs := caps.Draw(t, "ours"), caps.Draw(t, "theirs")
		tunnel := rapid.Bool().Draw(t, "ours has WireGuard") && rapid.Bool().Draw(t, "theirs has WireGuard")
		reached := rapid.SampledFrom([][]netip.Addr{nil, {v4}, {v6}, {v4, v6}}).Draw(t, "reached at")
		back := slices.Clone(reached)
		slices.Reverse(back)
		here, at := chooseMethod(ours&theirs, tunnel, reached)
		there, from := chooseMethod(theirs&ours, tunnel, back)
		if here != there || len(at) != len(from) {
			t.Fatalf("here %d at %v, there %d at %v", here, at, there, from)
		}
		has := func(a netip.Addr) bool {
			one := map[bool]peer.Capability{true: peer.CapESP4, false: peer.CapESP6}[a.Is4()]
			return slices.Contains(reached, a) && ours&one != 0 && theirs&one != 0
		}
		switch here {
		case methodESP:
			if slices.ContainsFunc(at, func(a netip.Addr) bool { return !has(a) }) || len(at) == 0 {
				t.Fatalf("ESP with %v", at)
			}
		case methodWireGuard:
			if !tunnel || has(v4) || has(v6) {
				t.Fatal("WireGuard where one lacks it, or where there is ESP")
			}
		case methodNone:
			if has(v4) || has(v6) || tunnel && len(reached) > 0 {
				t.Fatal("nothing, although there is something")
			}
		}
	})
}

// The largest packet depends on the method's overhead.
func TestSealingFit(t *testing.T) {
	a, b := encryptionHandshake(t)
	key := peer.TunnelKey{2}
	s := withTunnels(t, &tunnelKernel{key: [32]byte{1}}, a.private)
	in := encryption.TunnelAddr(key)
	if got := s.Fit(in, 1500, true); got != math.MaxInt {
		t.Errorf("without a tunnel: %d", got)
	}
	s.Tunnels.Raise(in, tunnelledPeer(b, key), tunnelEndpoint, time.Now())
	s.Raise(encryptionThere, encryptedPeer(b))
	if wg, esp := s.Fit(in, 1500, true), s.Fit(encryptionThere, 1500, true); wg != 1370 || esp != encryption.ESPFit(1500, true) {
		t.Errorf("%d by WireGuard, %d in ESP", wg, esp)
	}
}
