package cluster

import (
	"path/filepath"
	"slices"
	"testing"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
)

// A host that follows a password list keeps accepting the old passwords, as other hosts may not know the new ones yet. It never returns to
// having none.
func TestKeepPasswords(t *testing.T) {
	secrets := func(passwords ...string) []peer.Secret {
		t.Helper()
		list, err := peer.SecretsOf(passwords)
		if err != nil {
			t.Fatal(err)
		}
		return list
	}
	st, err := store.Open(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	for _, c := range []struct {
		what  string
		given []string
		want  []peer.Secret
	}{
		{"first start", nil, nil},
		{"a first password", []string{"a"}, append(secrets("a"), peer.NoPassword)},
		{"before all have it", []string{"a"}, append(secrets("a"), peer.NoPassword)},
		{"another one", []string{"b"}, append(secrets("b", "a"), peer.NoPassword)},
		{"none any more", nil, append(secrets("b", "a"), peer.NoPassword)},
	} {
		got, err := recallSecrets(st, config.Config{Passwords: c.given, KeepPasswords: true}, secrets(c.given...), false)
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, %v; want %v", c.what, peer.IDsOf(got), err, peer.IDsOf(c.want))
		}
	}
	if got, err := recallSecrets(st, config.Config{Passwords: []string{"b"}}, secrets("b"), false); err != nil || !slices.Equal(got, secrets("b")) {
		t.Errorf("who keeps none has %v, %v", peer.IDsOf(got), err)
	}
}
