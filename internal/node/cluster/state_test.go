package cluster

import (
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
)

func newStore(t *testing.T) *store.Store {
	t.Helper()
	st, err := store.Open(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { st.Close() })
	return st
}

// start begins a run that ends as by a crash, and returns its passwords.
func start(t *testing.T, st *store.Store, cfg config.Config) []peer.Secret {
	t.Helper()
	cfg.Log = slog.New(slog.DiscardHandler)
	m, err := Recall(st, cfg)
	if err != nil {
		t.Fatal(err)
	}
	BeginRun(st, cfg)
	return m.Secrets
}

// The first launch makes a password, and every later one without a password keeps the stored one. Only an open host has none.
func TestPasswordOfLaunch(t *testing.T) {
	type launch = config.Config
	chosen := []peer.Secret{peer.SecretOf("chosen")}
	member := store.Save{Key: meshPrefix + "pin/02:00:00:00:00:01", Value: make([]byte, peer.KeyLen)}
	for _, later := range []launch{{}, {Resume: true}, {Service: true}, {Resume: true, Restarted: true}, {KeepPasswords: true}} {
		for _, first := range []launch{{}, {Passwords: []string{"chosen"}, Service: true}} {
			st := newStore(t)
			want := start(t, st, first)
			EndRun(st)
			if got := start(t, st, later); len(want) != 1 || want[0] == peer.NoPassword || !slices.Equal(got, want) {
				t.Errorf("%+v after %+v: passwords %v, were %v", later, first, peer.IDsOf(got), peer.IDsOf(want))
			}
		}
	}
	if slices.Equal(start(t, newStore(t), launch{}), start(t, newStore(t), launch{})) {
		t.Error("two hosts have made the same password")
	}
	for name, c := range map[string]struct {
		first, later launch
		meanwhile    []store.Save
		want         []peer.Secret
	}{
		"open":                             {first: launch{Open: true}, later: launch{Open: true}},
		"open drops a provisional one":     {later: launch{Open: true}},
		"open keeps a chosen one":          {first: launch{Passwords: []string{"chosen"}}, later: launch{Open: true}, want: chosen},
		"open keeps the network's":         {meanwhile: []store.Save{saveSecrets(chosen), saveShared}, later: launch{Open: true}, want: chosen},
		"a chosen one replaces a made one": {later: launch{Passwords: []string{"chosen"}}, want: chosen},
		"a member waits for its turn":      {first: launch{Open: true}, meanwhile: []store.Save{member}},
	} {
		st := newStore(t)
		start(t, st, c.first)
		st.Keep(c.meanwhile...)
		EndRun(st)
		if got := start(t, st, c.later); !slices.Equal(got, c.want) {
			t.Errorf("%s: passwords %v, want %v", name, peer.IDsOf(got), peer.IDsOf(c.want))
		}
	}
}

// The clients of a host keep their key when a chosen password replaces the one that it has made.
func TestClientsOutlastProvisionalPassword(t *testing.T) {
	st := newStore(t)
	made := start(t, st, config.Config{})
	st.Keep(store.Save{Key: clientPrefix + "laptop", Value: []byte{1}})
	start(t, st, config.Config{Passwords: []string{"chosen"}})
	if got := storedSecrets(st, keyClientSecrets); !slices.Equal(got, made) {
		t.Errorf("clients have %v, want %v", peer.IDsOf(got), peer.IDsOf(made))
	}
}

// A refused password file never opens a host: it has stored passwords, or does not start.
func TestRefusedPasswordFile(t *testing.T) {
	st := newStore(t)
	cfg := config.Config{Service: true, PasswordFault: "the file is no text", Log: slog.New(slog.DiscardHandler)}
	if _, err := Recall(st, cfg); err == nil || err.Error() != cfg.PasswordFault {
		t.Errorf("without stored passwords: %v, want %q", err, cfg.PasswordFault)
	}
	want := start(t, st, config.Config{Service: true, Passwords: []string{"B\xfcro"}})
	EndRun(st)
	m, err := Recall(st, cfg)
	if err != nil || !slices.Equal(m.Secrets, want) || !strings.Contains(m.note, cfg.PasswordFault) {
		t.Errorf("passwords %v, note %q, %v; want %v and the fault", peer.IDsOf(m.Secrets), m.note, err, peer.IDsOf(want))
	}
}

// A password that is stored with a byte order mark too keeps that spelling, and counts as unchanged, until it is no longer given.
func TestStoredPasswordWithMark(t *testing.T) {
	st := newStore(t)
	both := start(t, st, config.Config{Passwords: []string{withMark("word")}})
	all := append(slices.Clone(both), peer.SecretOf("added"))
	st.Keep(saveSecrets(all))
	for _, c := range []struct {
		launch config.Config
		want   []peer.Secret
	}{
		{config.Config{Passwords: []string{"word"}, Restarted: true}, all},
		{config.Config{Passwords: []string{"word"}}, both},
		{config.Config{Passwords: []string{"other"}}, []peer.Secret{peer.SecretOf("other")}},
	} {
		EndRun(st)
		if got := start(t, st, c.launch); !slices.Equal(got, c.want) {
			t.Errorf("%q: passwords %v, want %v", c.launch.Passwords, peer.IDsOf(got), peer.IDsOf(c.want))
		}
	}
	if found := spellingIDs("word"); !slices.Contains(found, both[1].ID) {
		t.Errorf("retiring the password leaves its spelling with the mark: %v", found)
	}
}

// A restart takes peers and passwords from a file only if that was edited, and keeps the targets that commands have added.
func TestRestartWithFile(t *testing.T) {
	old := peer.SecretOf("old")
	added := peer.SecretOf("added")
	for word, want := range map[string][]peer.Secret{"old": {old, added}, "edited": {peer.SecretOf("edited")}} {
		st := newStore(t)
		start(t, st, config.Config{Passwords: []string{"old"}})
		st.Keep(saveSecrets([]peer.Secret{old, added}))
		EndRun(st)
		if got := start(t, st, config.Config{Passwords: []string{word}, Resume: true, Restarted: true}); !slices.Equal(got, want) {
			t.Errorf("with the password %q: %v, want %v", word, peer.IDsOf(got), peer.IDsOf(want))
		}
	}
	m := Memory{launched: []string{"filed", "forgotten"}, Mesh: peer.Saved{Targets: []string{"filed", "connected"}}}
	for _, c := range [][2][]string{
		{nil, {"filed", "connected"}},
		{{"filed", "forgotten"}, {"filed", "connected"}},
		{{"new"}, {"new", "connected"}},
	} {
		if got := m.Targets(config.Config{Peers: c[0], Resume: true, Restarted: true}); !slices.Equal(got, c[1]) {
			t.Errorf("with the peers %q: %q, want %q", c[0], got, c[1])
		}
	}
}
