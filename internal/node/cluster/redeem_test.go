package cluster

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
)

// A join that is not final leaves only the IDs of its passwords, whatever the daemon has saved of the network by then.
func TestAbortJoin(t *testing.T) {
	for _, final := range []bool{false, true} {
		st := newStore(t)
		cfg := config.Config{Log: slog.New(slog.DiscardHandler)}
		for _, key := range []string{keyInvitations, rulingPrefix + "x", meshPrefix + "targets", "policy/document", "client/1", "ipam/holding/10.32.0.1"} {
			st.Keep(store.Save{Key: key, Value: []byte("trial")})
		}
		want := st.List("")
		var m Memory
		if err := m.BeginJoin(st, &cfg, Pass{at: "host1", secrets: []peer.Secret{{ID: 7, PSK: [32]byte{1}}}}, false, want); err != nil {
			t.Fatal(err)
		}
		if left := append(st.List(meshPrefix), st.List(keyInvitations)...); len(left) > 0 {
			t.Errorf("the join brings along %v", left)
		}
		st.Keep(store.Save{Key: "policy/document", Value: []byte("theirs")}, store.Save{Key: "network/1", Value: []byte("theirs")})
		st.Keep(store.Save{Key: "ipam/holding/10.32.0.1"})
		if final {
			if err := CommitJoin(st); err != nil {
				t.Fatal(err)
			}
			want = st.List("")
		}
		if err := AbortJoin(st); err != nil {
			t.Fatal(err)
		}
		if shunned := new(Memory).Shunned(st); slices.Contains(shunned, 7) == final {
			t.Errorf("final: %v; a launch without a password shuns %v", final, shunned)
		}
		if shunned := m.Shunned(st); len(shunned) > 0 {
			t.Errorf("final: %v; a launch with the password shuns %v", final, shunned)
		}
		st.Keep(store.Save{Key: keyShunned})
		if diff := cmp.Diff(want, st.List("")); diff != "" {
			t.Errorf("final: %v; the state differs (-want +got):\n%s", final, diff)
		}
	}
}
