package cluster

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
)

// openRecorded opens a copy of a recorded state file.
func openRecorded(t *testing.T, file string) *store.Store {
	t.Helper()
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "state")
	if err := os.WriteFile(path, raw, 0o600); err != nil {
		t.Fatal(err)
	}
	st, err := store.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { st.Close() })
	return st
}

// A recorded state resumes with its passwords, and has no record of them that this package does not read.
func TestRecordedPasswords(t *testing.T) {
	first := peer.SecretOf("first")
	second := peer.SecretOf("second")
	known := []string{keySecrets, keyLearnt, keyClientSecrets, keyRetired, keyWithdrawn}
	for name, want := range map[string]func(got, retired []peer.Secret) bool{
		"killed.db": func(got, _ []peer.Secret) bool { return slices.Equal(got, []peer.Secret{first, second}) },
		"open.db":   func(got, _ []peer.Secret) bool { return slices.Equal(got, []peer.Secret{first, second}) },
		"joined.db": func(got, _ []peer.Secret) bool { return slices.Equal(got, []peer.Secret{first}) },
		"rotated.db": func(got, retired []peer.Secret) bool {
			return len(got) == 1 && got[0] != first && slices.Contains(retired, first)
		},
		"removed.db": func(got, retired []peer.Secret) bool {
			return len(got) == 1 && got[0] != first && slices.Contains(retired, first)
		},
		"joining.db":  func(got, _ []peer.Secret) bool { return len(got) == 0 },
		"shunning.db": func(got, _ []peer.Secret) bool { return len(got) == 0 },
	} {
		files, err := filepath.Glob("../../../netns-tests/testdata/release/*/" + name)
		if len(files) == 0 {
			t.Errorf("no recorded %s: %v", name, err)
		}
		for _, file := range files {
			st := openRecorded(t, file)
			if err := AbortJoin(st); err != nil {
				t.Fatalf("%s: %v", file, err)
			}
			got := start(t, st, config.Config{Resume: true, Open: true})
			if retired := storedSecrets(st, keyRetired); !want(got, retired) {
				t.Errorf("%s: unexpected passwords %v, retired %v", file, peer.IDsOf(got), peer.IDsOf(retired))
			}
			for _, r := range slices.Concat(st.List(keySecrets), st.List("aside/")) {
				if !slices.Contains(known, r.Key) {
					t.Errorf("%s: the record %s is left", file, r.Key)
				}
			}
		}
	}
}
