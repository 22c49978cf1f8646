package upgrade

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// keyUnjoin has the records that an unfinished join has replaced, as a JSON list of record.
const keyUnjoin = "unjoin"

// A step converts some records of one state.
type step func(values map[string][]byte) error

// record is an element of the list under keyUnjoin.
type record struct {
	Key   string
	Value []byte
}

// FromFormat1 converts values in place. After an error they are partly converted.
func FromFormat1(values map[string][]byte) error {
	return apply(values, upgradeRecords, upgradeSecrets)
}

// apply runs steps on a state and on the copies in it.
func apply(values map[string][]byte, steps ...step) error {
	aside := cutPrefix(values, asidePrefix)
	unjoin, joining := values[keyUnjoin]
	delete(values, keyUnjoin)
	for _, step := range steps {
		if err := step(values); err != nil {
			return err
		}
	}
	if len(aside) > 0 {
		if err := apply(aside, steps...); err != nil {
			return err
		}
		endOpenRun(values, aside)
	}
	if !joining {
		return nil
	}
	unjoin, err := applyToList(unjoin, steps)
	values[keyUnjoin] = unjoin
	return err
}

// cutPrefix removes the records under prefix from values, and returns them with keys that lack the prefix.
func cutPrefix(values map[string][]byte, prefix string) map[string][]byte {
	cut := map[string][]byte{}
	for key, value := range values {
		if rest, ok := strings.CutPrefix(key, prefix); ok {
			cut[rest] = value
			delete(values, key)
		}
	}
	return cut
}

// applyToList runs steps on a state that is encoded as a list of records. An unreadable list stays, and its reader reports it.
func applyToList(encoded []byte, steps []step) ([]byte, error) {
	var list []record
	if json.Unmarshal(encoded, &list) != nil {
		return encoded, nil
	}
	values := map[string][]byte{}
	for _, r := range list {
		values[r.Key] = r.Value
	}
	if err := apply(values, steps...); err != nil {
		return nil, err
	}
	list = list[:0]
	for _, key := range slices.Sorted(maps.Keys(values)) {
		list = append(list, record{Key: key, Value: values[key]})
	}
	return json.Marshal(list)
}
