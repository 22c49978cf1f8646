package upgrade

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// renameOld is a step that moves the value of "old" to "new".
func renameOld(values map[string][]byte) error {
	if value, ok := values["old"]; ok {
		values["new"] = value
		delete(values, "old")
	}
	return nil
}

func encodedList(list ...record) []byte {
	encoded, _ := json.Marshal(list) // plain data
	return encoded
}

func TestStepsReachCopies(t *testing.T) {
	stateWith := func(key string) map[string][]byte {
		return map[string][]byte{
			key:      []byte("1"),
			"unjoin": encodedList(record{"empty", []byte{}}, record{key, []byte("4")}),
		}
	}
	values := stateWith("old")
	if err := apply(values, renameOld); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(stateWith("new"), values); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}

func TestUnreadableCopyStays(t *testing.T) {
	values := map[string][]byte{"unjoin": []byte("[{")}
	if err := apply(values, renameOld); err != nil || string(values["unjoin"]) != "[{" {
		t.Errorf("%q (%v), want it unchanged", values, err)
	}
}

func TestErrorInCopyIsReported(t *testing.T) {
	refuseOld := func(values map[string][]byte) error {
		if values["old"] != nil {
			return errors.ErrUnsupported
		}
		return nil
	}
	for key, value := range map[string][]byte{"aside/old": {1}, "unjoin": encodedList(record{"old", []byte{1}})} {
		if err := apply(map[string][]byte{key: value}, refuseOld); !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("%s: %v, want the step's error", key, err)
		}
	}
}
