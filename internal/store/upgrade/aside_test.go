package upgrade

import (
	"bytes"
	"maps"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// A host that was launched without its password gets the closed network's state back, unless its owner has closed the open run.
func TestOpenRunEnds(t *testing.T) {
	type state = map[string][]byte
	old := bytes.Repeat([]byte{1}, 32)
	next := bytes.Repeat([]byte{2}, 32)
	closed := state{keySecrets: old, keyLaunchSecrets: []byte("[]"), "policy/document": []byte("ours"), "mesh/pin/a": {1}}
	open := state{keyLaunchSecrets: []byte("[]"), "policy/document": []byte("theirs"), "client/intruder": {1}, "mesh/pin/b": {1}}
	host := state{"mesh/version": []byte("9"), "ipam/holding/a": {1}, "name/a": {1}}
	for name, c := range map[string]struct {
		meanwhile state
		back      bool
	}{
		"open":                  {back: true},
		"a stranger's password": {state{keySecrets: next, keySecretsLearnt: []byte("all")}, true},
		"a new network":         {state{keySecrets: next, keySecretsLearnt: []byte("all"), asidePrefix + keyMovedOn: {1}}, false},
		"a stale copy":          {state{keySecrets: old}, false},
	} {
		values := maps.Clone(open)
		maps.Copy(values, host)
		maps.Copy(values, c.meanwhile)
		want := maps.Clone(values)
		maps.DeleteFunc(want, func(key string, _ []byte) bool { return strings.HasPrefix(key, asidePrefix) })
		if c.back {
			want = maps.Clone(closed)
			maps.Copy(want, host)
		}
		for key, value := range closed {
			values[asidePrefix+key] = value
		}
		if err := apply(values, upgradeSecrets); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, values); diff != "" {
			t.Errorf("%s: -want +got:\n%s", name, diff)
		}
	}
}
