package mesh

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
	Begin(st, cfg)
	return m.Secrets
}

// After a closed run and an open one, a launch gets either the closed run's state or the open one's, and always the host's latest.
func TestLaunchAfterOpenRun(t *testing.T) {
	old, next := []peer.Secret{peer.SecretOf("old")}, []peer.Secret{peer.SecretOf("next")}
	network := []string{
		"policy/document", "policy/origin/a", "client/a", "network/a", "ipam/meta", "ipam/entry/a", "ipam/tomb/a", "mesh/pin/a", "mesh/ruling/a",
		"mesh/targets", keyInvitations,
	}
	host := []string{"mesh/version", "ipam/holding/a", "port/a", "container/a", "name/a", "membership/"}
	stranger := []store.Save{saveSecrets(next), {Key: keyLearnt, Value: []byte(learntByAll)}}
	member := append(slices.Clone(stranger), store.Save{Key: keyMovedOn, Value: []byte{1}})
	type launch = config.Config
	for _, c := range []struct {
		name      string
		service   bool         // the closed run was a service
		meanwhile []store.Save // in the open run
		launch    launch
		secrets   []peer.Secret
		state     string
		aside     bool
	}{
		{name: "plain", state: "open", aside: true},
		{name: "restart", launch: launch{Resume: true, Restarted: true}, state: "open", aside: true},
		{name: "resume", launch: launch{Resume: true}, secrets: old, state: "closed"},
		{name: "password", launch: launch{Passwords: []string{"old"}}, secrets: old, state: "closed"},
		{name: "changed password", launch: launch{Passwords: []string{"next"}}, secrets: next, state: "closed"},
		{name: "invitation", launch: launch{Invitation: "any"}, secrets: old, state: "closed"},
		{name: "refused password file", service: true, launch: launch{Service: true, PasswordFault: "any"}, secrets: old, state: "closed"},
		{name: "Kubernetes", launch: launch{KeepPasswords: true}, secrets: old, state: "closed"},
		{name: "service", launch: launch{Service: true}, secrets: old, state: "closed"},
		{name: "service whose password was removed", service: true, launch: launch{Service: true}, state: "open", aside: true},
		{name: "resume after a stranger's password", meanwhile: stranger, launch: launch{Resume: true}, secrets: old, state: "closed"},
		{name: "resume in a new network", meanwhile: member, launch: launch{Resume: true}, secrets: next, state: "open", aside: true},
		{name: "the new network's password", meanwhile: member, launch: launch{Passwords: []string{"next"}}, secrets: next, state: "open"},
		{name: "back from a new network", meanwhile: member, launch: launch{Passwords: []string{"old"}}, secrets: old, state: "closed"},
		{name: "stale copy", meanwhile: []store.Save{saveSecrets(old)}, launch: launch{Resume: true}, secrets: old, state: "open"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			st := newStore(t)
			write := func(value string, keys ...string) {
				var saves []store.Save
				for _, key := range keys {
					saves = append(saves, store.Save{Key: key, Value: []byte(value)})
				}
				st.Keep(saves...)
			}
			check := func(want string, keys ...string) {
				t.Helper()
				for _, key := range keys {
					if got, _ := st.Get(key); string(got) != want {
						t.Errorf("%s is %q, want %q", key, got, want)
					}
				}
			}
			start(t, st, launch{Passwords: []string{"old"}, Service: c.service})
			write("closed", slices.Concat(network, host)...)
			if got := start(t, st, launch{}); len(got) > 0 {
				t.Fatal("a plain launch is not open")
			}
			check("closed", network...)
			write("open", slices.Concat(network, host, []string{"client/new"})...)
			st.Keep(c.meanwhile...)

			if got := start(t, st, c.launch); !slices.Equal(got, c.secrets) {
				t.Errorf("passwords %v, want %v", peer.IDsOf(got), peer.IDsOf(c.secrets))
			}
			check(c.state, network...)
			check("open", host...)
			if _, ok := st.Get("client/new"); ok != (c.state == "open") {
				t.Errorf("a record of the open run is there: %v", ok)
			}
			if got := len(st.List(asidePrefix)) > 0; got != c.aside {
				t.Errorf("a copy is set aside: %v", got)
			}
		})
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
	End(st)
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
		End(st)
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
	old, added := peer.SecretOf("old"), peer.SecretOf("added")
	for word, want := range map[string][]peer.Secret{"old": {old, added}, "edited": {peer.SecretOf("edited")}} {
		st := newStore(t)
		start(t, st, config.Config{Passwords: []string{"old"}})
		st.Keep(saveSecrets([]peer.Secret{old, added}))
		End(st)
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
