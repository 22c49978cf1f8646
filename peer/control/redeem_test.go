package control

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
)

// A host with an invitation gets the credentials and nothing else. Other hosts are accepted or refused as before.
func TestInvitation(t *testing.T) {
	grant := []byte("a gift")
	var guest [32]byte
	answers := make(chan []byte, 1)
	take := func(answer []byte) { answers <- answer }
	b := start(t, Config{Private: key("b"), PSKs: [][32]byte{key("psk")}, Take: take, Grant: func(psk, static [32]byte) []byte {
		if psk == key("used") {
			return nil
		}
		guest = static
		return grant
	}})
	a, err := New(Config{Private: key("a"), Limits: Limits{Dial: time.Second}})
	if err != nil {
		t.Fatal(err)
	}
	nobody := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.9"), b.addr.Port()).String()
	targets := []string{nobody, b.addr.String()}
	if _, _, err := a.Redeem(t.Context(), targets, key("good"), nil); !errors.Is(err, ErrInvitation) {
		t.Errorf("before anybody was invited: %v", err)
	}
	b.SetInvitations(func() [][32]byte { return [][32]byte{key("used"), key("good")} })
	from, got, err := a.Redeem(t.Context(), targets, key("good"), nil)
	if err != nil || from != targets[1] || !slices.Equal(got, grant) || guest != public(t, key("a")) {
		t.Errorf("got %q from %s, %v", got, from, err)
	}
	thank := func(grant []byte) []byte { return append([]byte("thanks for "), grant...) }
	if _, _, err := a.Redeem(t.Context(), targets[1:], key("good"), thank); err != nil || string(<-answers) != "thanks for a gift" {
		t.Errorf("the answer is not taken: %v", err)
	}
	for psk, want := range map[string]error{"used": errNoGrant, "other": ErrInvitation, "psk": ErrInvitation} {
		if _, _, err := a.Redeem(t.Context(), targets, key(psk), thank); !errors.Is(err, want) {
			t.Errorf("with the key %s: %v", psk, err)
		}
	}
	if _, _, err := a.Redeem(t.Context(), targets[:1], key("good"), nil); err == nil || !strings.Contains(err.Error(), nobody) {
		t.Errorf("where nobody listens: %v", err)
	}
	c := start(t, Config{Private: key("c"), PSKs: [][32]byte{key("good")}})
	c.Dial(b.addr.String())
	if e := await[DialFailed](c); !errors.Is(e.Err, ErrPassword) {
		t.Errorf("an invitation's key let a peer in: %v", e.Err)
	}
}

// If there is a password, only guests may connect without it, whichever end dials.
func TestGuestsWithoutAPassword(t *testing.T) {
	a := start(t, Config{Private: key("a"), PSKs: [][32]byte{key("psk")}})
	guest := start(t, Config{Private: key("guest")})
	other := start(t, Config{Private: key("other")})
	refused := func(by, who *node, want error) {
		t.Helper()
		who.Dial(by.addr.String())
		if e := await[DialFailed](who); !errors.Is(e.Err, want) {
			t.Errorf("refused with %v, want %v", e.Err, want)
		}
	}
	refused(a, guest, ErrPeerHasPassword)
	a.SetPSKs([][32]byte{key("psk")}, map[[32]byte]bool{public(t, key("guest")): true})
	join(guest, a)
	join(a, guest)
	refused(a, other, ErrPeerHasPassword)
	refused(other, a, ErrPeerHasNoPassword)
	a.SetPSKs(nil, map[[32]byte]bool{public(t, key("guest")): true})
	join(guest, a)
	join(a, guest)
	refused(a, other, ErrPeerHasPassword)
	refused(other, a, ErrPeerHasNoPassword)
	a.SetPSKs([][32]byte{key("psk"), {}}, nil)
	join(other, a)
	join(a, other)
}
