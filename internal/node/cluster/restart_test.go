package cluster

import (
	"slices"
	"testing"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/peer"
)

// A daemon that its supervisor restarts derives no keys from its passwords. Another launch does, also after a crash.
func TestRestartDerivesNoSecrets(t *testing.T) {
	st := newStore(t)
	first := start(t, st, config.Config{Instance: "one", Passwords: []string{"first"}})
	if got := start(t, st, config.Config{Instance: "one", Passwords: []string{"not read"}}); !slices.Equal(got, first) {
		t.Errorf("the same launch has %v, had %v", peer.IDsOf(got), peer.IDsOf(first))
	}
	if got := start(t, st, config.Config{Instance: "two", Passwords: []string{"second"}}); !slices.Equal(got, []peer.Secret{peer.SecretOf("second")}) {
		t.Errorf("another launch has %v", peer.IDsOf(got))
	}
}
