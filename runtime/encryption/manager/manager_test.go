package manager

import (
	"crypto/rand"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"time"

	"weave.example/weave/peer"
	"weave.example/weave/peer/session"
	"weave.example/weave/runtime/encryption"
)

// fakeIPsec is a kernel that records its calls.
type fakeIPsec struct {
	calls  [][]encryption.IPsec
	refuse netip.Addr
	left   []netip.Addr
}

func (k *fakeIPsec) IPsec(_ uint16, want []encryption.IPsec) (failed []netip.Addr, err error) {
	k.calls = append(k.calls, want)
	for _, s := range want {
		if s.Peer == k.refuse {
			failed, err = append(failed, s.Peer), errors.New("out of memory")
		}
	}
	return failed, err
}

func (k *fakeIPsec) IPsecPeers(uint16) ([]netip.Addr, error) { return k.left, nil }

func (k *fakeIPsec) SourceTo(netip.Addr) (netip.Addr, error) { return encryptionHere, nil }

// last returns the desired state of the latest call.
func (k *fakeIPsec) last() []encryption.IPsec {
	if len(k.calls) == 0 {
		return nil
	}
	return k.calls[len(k.calls)-1]
}

var encryptionHere, encryptionThere = netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")

func newTestEncryption(t *testing.T, k *fakeIPsec, support encryption.IPsecSupport) *Manager {
	t.Helper()
	return New(k, support, 6784, netip.Addr{}, slog.New(slog.DiscardHandler))
}

// encryptionSession is a session machine and the keypairs it has.
type encryptionSession struct {
	m       *session.Machine
	private [32]byte
	pair    *session.Keypair // the latest
}

// encryptionHandshake returns two machines with a keypair each. The initiator's first message has not arrived yet.
func encryptionHandshake(t *testing.T) (initiator, responder *encryptionSession) {
	t.Helper()
	ends := make([]*encryptionSession, 2)
	for i := range ends {
		var private [32]byte
		_, _ = rand.Read(private[:])
		m, err := session.New(session.Config{Private: private, Rand: rand.Reader})
		if err != nil {
			t.Fatal(err)
		}
		ends[i] = &encryptionSession{m: m, private: private}
	}
	now := time.Now()
	step := func(e *encryptionSession, in session.Input) session.Effects {
		eff := e.m.Step(now, in)
		for _, i := range eff.Install {
			e.pair = i.Keypair
		}
		return eff
	}
	for i, e := range ends {
		step(e, session.AddPeer{Key: ends[1-i].m.PublicKey()})
	}
	first := step(ends[0], session.Want{Key: ends[1].m.PublicKey()})
	answer := step(ends[1], session.Datagram{Bytes: first.Send[0].Bytes})
	step(ends[0], session.Datagram{Bytes: answer.Send[0].Bytes})
	return ends[0], ends[1]
}

func encryptedPeer(e *encryptionSession) *Peer {
	return &Peer{Key: e.m.PublicKey()}
}

// This test follows a peer from before it has keys until after it has left. Each end's outbound key is the other's inbound key. The
// responder sends only after the keys are confirmed. After the peer has left, its policies linger without keys.
func TestEncryptionOfPeer(t *testing.T) {
	a, b := encryptionHandshake(t)
	now := time.Now()
	ka, kb := &fakeIPsec{}, &fakeIPsec{}
	sa, sb := newTestEncryption(t, ka, encryption.IPsecSupport{}), newTestEncryption(t, kb, encryption.IPsecSupport{})
	sa.Raise(encryptionThere, encryptedPeer(b))
	sb.Raise(encryptionThere, encryptedPeer(a))
	sa.Apply(now)
	if w := ka.last(); len(w) != 1 || w[0].Out != nil || len(w[0].In) != 0 || w[0].Peer != encryptionThere || w[0].Local != encryptionHere {
		t.Fatalf("before there are keys: %+v", w)
	}
	sa.Learn(a.pair, now)
	sb.Learn(b.pair, now)
	sa.Apply(now)
	sb.Apply(now)
	wa, wb := ka.last()[0], kb.last()[0]
	if wa.Out == nil || len(wb.In) != 1 || *wa.Out != wb.In[0] {
		t.Fatalf("the initiator seals with %+v, the responder opens %+v", wa.Out, wb.In)
	}
	if wb.Out != nil {
		t.Error("the responder seals before the initiator is known to have the keys")
	}
	msg, err := a.pair.Seal(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := b.pair.Open(msg); err != nil {
		t.Fatal(err)
	}
	sb.Apply(now)
	if wb = kb.last()[0]; wb.Out == nil || len(wa.In) != 1 || *wb.Out != wa.In[0] {
		t.Errorf("the responder seals with %+v, the initiator opens %+v", wb.Out, wa.In)
	}
	calls := len(ka.calls)
	sa.Apply(now)
	if len(ka.calls) != calls {
		t.Error("the kernel is told twice")
	}
	sa.Forget(session.Retire{Peer: b.m.PublicKey(), Index: a.pair.LocalIndex()}, now)
	sa.Apply(now)
	if w := ka.last(); len(w) != 1 || len(w[0].In) != 1 {
		t.Errorf("just after the session has gone: %+v", w)
	}
	now = now.Add(keyGrace + time.Second)
	sa.Apply(now)
	if w := ka.last(); len(w) != 1 || w[0].Out != nil || !w[0].Adopt {
		t.Errorf("once the session has gone: %+v", w)
	}
	sa.Lower(encryptionThere, now)
	sa.Apply(now)
	if w := ka.last(); len(w) != 1 || w[0].Out != nil || len(w[0].In) != 0 || w[0].Adopt || sa.Has(encryptionThere) {
		t.Errorf("just after it has left: %+v", w)
	}
	sa.Apply(now.Add(linger + time.Second))
	if w := ka.last(); len(w) != 0 {
		t.Errorf("long after it has left: %+v", w)
	}
}

// An address that the kernel refuses is not used, and the reason is reported.
func TestEncryptionRefused(t *testing.T) {
	k := &fakeIPsec{refuse: encryptionThere}
	s := newTestEncryption(t, k, encryption.IPsecSupport{IPv6: "it has no IPv6"})
	other, six := netip.MustParseAddr("192.0.2.3"), netip.MustParseAddr("2001:db8::3")
	now := time.Now()
	s.Raise(encryptionThere, nil)
	s.Raise(other, nil)
	s.Apply(now)
	if got := s.Without([]netip.Addr{other, encryptionThere, six}); !slices.Equal(got, []netip.Addr{other, six}) {
		t.Errorf("used all the same: %v", got)
	}
	if s.Capabilities() != peer.CapESP4 {
		t.Errorf("offers %b", s.Capabilities())
	}
	for _, c := range []struct {
		both peer.Capability
		at   netip.Addr
		why  string
	}{
		{peer.CapESP4, other, ""},
		{peer.CapESP4, encryptionThere, "encrypted, and the kernel refuses: out of memory"},
		{peer.CapESP6, other, "encrypted, and the other end's kernel has no IPsec for it; here there is no WireGuard"},
		{peer.CapESP4, six, "encrypted, and here it has no IPv6; here there is no WireGuard"},
	} {
		froms, why := s.Place(Peer{ESP: c.both, Tunnel: peer.TunnelKey{7}}, []netip.Addr{c.at})
		if why != c.why || (why == "") != slices.Equal(froms, []netip.Addr{c.at}) {
			t.Errorf("%v with %b: %v, %q, want %q", c.at, c.both, froms, why, c.why)
		}
	}
}

// Adopted policies and states stay until their peer is known.
func TestEncryptionAdopted(t *testing.T) {
	k := &fakeIPsec{left: []netip.Addr{encryptionThere}}
	s := newTestEncryption(t, k, encryption.IPsecSupport{})
	now := time.Now()
	if !s.Has(encryptionThere) {
		t.Fatal("not adopted")
	}
	s.Keep([]netip.Addr{encryptionThere}, now)
	s.Apply(now)
	if w := k.last(); len(w) != 1 || !w[0].Adopt || w[0].Local != encryptionHere {
		t.Errorf("%+v", w)
	}
	a, b := encryptionHandshake(t)
	s.Learn(a.pair, now)
	s.Claim(encryptionThere, *encryptedPeer(b)) // the path was on all the time, so Raise is never called
	s.Apply(now)
	if w := k.last(); len(w) != 1 || !w[0].Adopt || w[0].Out == nil || len(w[0].In) != 1 {
		t.Errorf("once it is known whose it is: %+v", w)
	}
	later := now.Add(time.Minute)
	s.Hold(encryptionThere, now.Add(time.Second), true, later)
	s.Apply(later)
	if w := k.last(); len(w) != 1 || !w[0].Adopt {
		t.Errorf("while the peer's daemon has stalled since the handshake: %+v", w)
	}
	s.Hold(encryptionThere, later, true, later)
	s.Apply(later)
	if w := k.last(); len(w) != 1 || w[0].Adopt || w[0].Out == nil {
		t.Errorf("a minute later: %+v", w)
	}
	s.Apply(now.Add(keyLife + time.Second))
	if w := k.last(); len(w) != 1 || !w[0].Adopt || w[0].Out != nil || len(w[0].In) != 0 {
		t.Errorf("after a long stall of this daemon: %+v", w)
	}
}

// Incomplete leftovers and those for another port are removed at once, even if nothing is wanted.
func TestEncryptionCleansUp(t *testing.T) {
	k := &fakeIPsec{}
	s := newTestEncryption(t, k, encryption.IPsecSupport{})
	s.Keep(nil, time.Now())
	for range 2 {
		s.Apply(time.Now())
		if len(k.calls) != 1 || len(k.last()) != 0 {
			t.Errorf("the kernel was told %v", k.calls)
		}
	}
}

// If IPsec is now disabled, an earlier daemon's policies are not adopted. They stay without keys until VXLAN has stopped.
func TestEncryptionEnds(t *testing.T) {
	k := &fakeIPsec{left: []netip.Addr{encryptionThere}}
	s := newTestEncryption(t, k, encryption.IPsecSupport{IPv4: "not to be used"})
	if s.Has(encryptionThere) {
		t.Error("taken up")
	}
	now := time.Now()
	s.Keep(nil, now)
	s.Apply(now)
	if w := k.last(); len(w) != 1 || w[0].Out != nil || w[0].Adopt {
		t.Errorf("while VXLAN may still be sent: %+v", w)
	}
	s.Apply(now.Add(linger + time.Second))
	if w := k.last(); len(w) != 0 {
		t.Errorf("in the end: %+v", w)
	}
}
