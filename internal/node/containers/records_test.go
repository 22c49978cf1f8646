package containers

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"weave.example/weave/internal/store"
)

// The records and conditions that an earlier release stored are written back with all their fields, which it needs after a downgrade.
func TestStateOfEarlierRelease(t *testing.T) {
	for _, release := range []string{"f51679de", "ab4b9350"} {
		t.Run(release, func(t *testing.T) { stateOf(t, release) })
	}
}

func stateOf(t *testing.T, release string) {
	path := filepath.Join(t.TempDir(), "db")
	state, err := os.ReadFile("../../../netns-tests/testdata/release/" + release + "/engines.db")
	if err = errors.Join(err, os.WriteFile(path, state, 0o600)); err != nil {
		t.Fatal(err)
	}
	st, err := store.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	all := rewritten[record](t, st, recordPrefix) + rewritten[condition](t, st, healthPrefix)
	for _, want := range []string{`"Had":`, `"Joined":`, `"Added":`, `"Extras":`, `"Health":"starting"`} {
		if !strings.Contains(all, want) {
			t.Errorf("no record has %s:\n%s", want, all)
		}
	}
}

// rewritten decodes and encodes the values under a prefix, checks that no field changes, and returns the results.
func rewritten[T any](t *testing.T, st *store.Store, prefix string) (all string) {
	t.Helper()
	for _, saved := range st.List(prefix) {
		var value T
		var was, now map[string]any
		err := json.Unmarshal(saved.Value, &value)
		text, _ := json.Marshal(value) // plain data
		if err := errors.Join(err, json.Unmarshal(saved.Value, &was), json.Unmarshal(text, &now)); err != nil {
			t.Fatalf("%s: %v", saved.Key, err)
		}
		for field := range was {
			if !cmp.Equal(was[field], now[field]) {
				t.Errorf("%s: %s was %v, is %v", saved.Key, field, was[field], now[field])
			}
		}
		all += string(text) + "\n"
	}
	return all
}
