package names

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"weave.example/weave/dns/single"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
)

// The stored claims of two hosts load with all their fields.
func TestClaimsOfEarlierRelease(t *testing.T) {
	for _, release := range []string{"ab4b9350", "fd5467e3"} {
		t.Run(release, func(t *testing.T) { claimsOf(t, release) })
	}
}

func claimsOf(t *testing.T, release string) {
	state, err := store.Peek("../../../netns-tests/testdata/release/" + release + "/engines.db")
	if err != nil {
		t.Fatal(err)
	}
	all := ""
	for key, value := range state {
		if host, ok := strings.CutPrefix(key, singlePrefix); ok {
			all += restoredClaims(t, host, value)
		}
	}
	for _, want := range []string{`"Service":"shop/files"`, `"Single":true`, `"Volume":true`, `"Copy":true`, `"Running":true`} {
		if !strings.Contains(all, want) {
			t.Errorf("no claim has %s:\n%s", want, all)
		}
	}
}

// restoredClaims restores a host's claims on that host, checks that no field changes, and returns them as JSON.
func restoredClaims(t *testing.T, host string, value []byte) (all string) {
	t.Helper()
	name, err := peer.ParseName(host)
	if err != nil {
		t.Fatal(err)
	}
	core := single.New(single.Config{Name: name, Incarnation: 1, Rand: cluster.NewRand()})
	if err := core.Restore(value); err != nil {
		t.Fatal(err)
	}
	view := core.Step(time.Now(), single.Tick{}).Publish
	var saved struct{ Claims []map[string]any }
	if err := json.Unmarshal(value, &saved); err != nil {
		t.Fatal(err)
	}
	for _, was := range saved.Claims {
		text, _ := json.Marshal(view.Own[was["ID"].(string)]) // plain data
		var now map[string]any
		if err := json.Unmarshal(text, &now); err != nil {
			t.Fatal(err)
		}
		for field := range was {
			if !cmp.Equal(was[field], now[field]) {
				t.Errorf("%s: %s was %v, is %v", was["Name"], field, was[field], now[field])
			}
		}
		all += string(text) + "\n"
	}
	return all
}
