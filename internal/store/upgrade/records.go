package upgrade

import (
	"encoding/json"
	"maps"
	"slices"
)

// upgradeRecords converts the records of the host and its containers.
func upgradeRecords(values map[string][]byte) error {
	joinPorts(values)
	joinServices(values) // before splitMemberships, which removes the record with the published ports
	splitMemberships(values)
	return nil
}

// takeAll removes the records under prefix, and passes the readable ones to use in the order of their keys, which lack the prefix.
func takeAll[T any](values map[string][]byte, prefix string, use func(id string, v T)) {
	taken := cutPrefix(values, prefix)
	for _, id := range slices.Sorted(maps.Keys(taken)) {
		var v T
		if json.Unmarshal(taken[id], &v) == nil {
			use(id, v)
		}
	}
}

// takeOne removes a record and decodes it. A missing record gives the zero value, and so does an unreadable one, with an error.
func takeOne[T any](values map[string][]byte, key string) (T, error) {
	var v, none T
	text, ok := values[key]
	if !ok {
		return none, nil
	}
	delete(values, key)
	if err := json.Unmarshal(text, &v); err != nil {
		return none, err
	}
	return v, nil
}

// putJSON sets a record to the JSON of v, which must be plain data.
func putJSON(values map[string][]byte, key string, v any) {
	values[key], _ = json.Marshal(v)
}
