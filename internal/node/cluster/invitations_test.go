package cluster

import (
	"log/slog"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
	"weave.example/weave/peer/control"
)

func newInviter(t *testing.T) *Secrets {
	st, err := store.Open(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { st.Close() })
	log := slog.New(slog.DiscardHandler)
	transport, err := control.New(control.Config{Private: [32]byte{1}, Port: control.DefaultPort, Log: log})
	if err != nil {
		t.Fatal(err)
	}
	s := &Secrets{mesh: &Mesh{Store: st, Transport: transport}, log: log, list: []peer.Secret{{ID: 1}}}
	s.mesh.View.Store(&peer.View{})
	s.retired.Store(new([]peer.Secret))
	return s
}

func invitationKey(t *testing.T, s *Secrets) [32]byte {
	t.Helper()
	text, err := s.Invite(t.Context(), []string{"192.0.2.1"}, 0)
	if err != nil {
		t.Fatal(err)
	}
	made, _ := peer.ParseInvitation(text)
	return made.PSK()
}

func grants(s *Secrets, psk, static [32]byte) bool {
	credentials, _ := s.Grant(psk, static)
	return credentials != nil
}

func TestUsedInvitationsMakeRoom(t *testing.T) {
	s := newInviter(t)
	use := func(guest [32]byte, nickname string) [32]byte {
		psk := invitationKey(t, s)
		s.Grant(psk, guest)
		s.mesh.View.Store(&peer.View{Peers: []*peer.PeerView{{X25519: guest, Nickname: nickname}}})
		s.noteArrivals()
		return psk
	}
	visitor := [32]byte{1}
	psk := use(visitor, "")
	if time.Until(s.rotation.joining[visitor]) <= spreadTime {
		t.Error("a rotation takes the visit for an arrival")
	}
	for i := range byte(maxInvitations + 2) {
		use([32]byte{2, i}, "host")
	}
	if len(s.invitations) > maxInvitations || !grants(s, psk, visitor) || grants(s, psk, [32]byte{3}) {
		t.Errorf("the visitor's invitation is not its own, or %d are too many", len(s.invitations))
	}
}

func TestOutsiderInvitesNobody(t *testing.T) {
	for name, exclude := range map[string]func(*Secrets){
		"removed": func(s *Secrets) { s.mesh.View.Store(&peer.View{Refused: true}) },
		"retired": func(s *Secrets) { s.retired.Store(&s.list) },
	} {
		s := newInviter(t)
		psk := invitationKey(t, s)
		exclude(s)
		if _, err := s.Invite(t.Context(), []string{"192.0.2.1"}, 0); err == nil || grants(s, psk, [32]byte{1}) {
			t.Errorf("%s: it invites or grants", name)
		}
	}
}

func TestRetiredPasswordsMakeRoom(t *testing.T) {
	var full []peer.Secret
	for id := range peer.SecretID(peer.MaxRetired) {
		full = append(full, peer.Secret{ID: id})
	}
	last := peer.Secret{ID: peer.MaxRetired}
	inUse := func(s peer.Secret) bool { return s == last }
	next := addRetired(full, []peer.Secret{last}, inUse)
	if len(next) != peer.MaxRetired || !slices.Contains(next, last) || !slices.Equal(addRetired(next, full, inUse), next) {
		t.Error("the password is not retired, or the dropped one returns")
	}
}
