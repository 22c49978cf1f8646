package nodetest

import (
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"

	"weave.example/weave/internal/store"
)

// KeepsFields checks that T has every field of the values under a prefix in the releases' state files, once those are converted. Each of
// want must occur in some value.
func KeepsFields[T any](t *testing.T, prefix string, want ...string) {
	t.Helper()
	for _, release := range []string{"f51679de", "ab4b9350", "fd5467e3"} {
		state, err := store.Peek("../../../netns-tests/testdata/release/" + release + "/engines.db")
		if err != nil {
			t.Fatal(err)
		}
		all := ""
		for key, saved := range state {
			if strings.HasPrefix(key, prefix) {
				all += rewritten[T](t, key, saved) + "\n"
			}
		}
		for _, text := range want {
			if !strings.Contains(all, text) {
				t.Errorf("no record of %s has %s:\n%s", release, text, all)
			}
		}
	}
}

// rewritten decodes and encodes a value, and checks that no field changes.
func rewritten[T any](t *testing.T, key string, saved []byte) string {
	t.Helper()
	var value T
	var was, now map[string]any
	err := json.Unmarshal(saved, &value)
	text, _ := json.Marshal(value) // plain data
	if err := errors.Join(err, json.Unmarshal(saved, &was), json.Unmarshal(text, &now)); err != nil {
		t.Fatalf("%s: %v", key, err)
	}
	for field := range was {
		if !reflect.DeepEqual(was[field], now[field]) {
			t.Errorf("%s: %s was %v, is %v", key, field, was[field], now[field])
		}
	}
	return string(text)
}
