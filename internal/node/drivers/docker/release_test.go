package docker

import (
	"encoding/json"
	"strings"
	"testing"

	"weave.example/weave/internal/store"
)

// The memberships and the ways out that release 0.6.0 stored load with all their fields.
func TestOutletsOfEarlierRelease(t *testing.T) {
	state, err := store.Peek("../../../../netns-tests/testdata/release/fd5467e3/outlets.db")
	if err != nil {
		t.Fatal(err)
	}
	rewrites[memberships](t, state, membershipsPrefix)
	rewrites[outlet](t, state, outletsPrefix)
}

// rewrites checks that a state has values under a prefix, and that each is written back unchanged.
func rewrites[T any](t *testing.T, state map[string][]byte, prefix string) {
	t.Helper()
	found := false
	for key, saved := range state {
		if !strings.HasPrefix(key, prefix) {
			continue
		}
		found = true
		var value T
		if err := json.Unmarshal(saved, &value); err != nil {
			t.Fatalf("%s: %v", key, err)
		}
		if text, _ := json.Marshal(value); string(text) != string(saved) { // plain data
			t.Errorf("%s was %s, is %s", key, saved, text)
		}
	}
	if !found {
		t.Errorf("no key begins with %s", prefix)
	}
}
