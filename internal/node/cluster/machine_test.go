package cluster

import (
	"path/filepath"
	"testing"
	"time"

	"weave.example/weave/internal/store"
)

// A state file records when it arrived on its machine. A copy is always younger, whatever its machine's clock says.
func TestSettle(t *testing.T) {
	st, err := store.Open(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	begun := time.Unix(5000, 0).UTC()
	later := begun.Add(time.Hour)
	for _, c := range []struct {
		what  string
		here  machine
		now   time.Time
		since time.Time
	}{
		{"first start", machine{System: "one", MACs: []string{"a", "b"}}, begun, begun},
		{"again", machine{System: "one", MACs: []string{"a", "b"}}, later, begun},
		{"before the network is up", machine{System: "one"}, later, begun},
		{"an interface for another", machine{System: "one", MACs: []string{"b", "c"}}, later, begun},
		{"and that one for the other", machine{System: "one", MACs: []string{"c"}}, later, begun},
		{"copied", machine{System: "one", MACs: []string{"x"}}, later, later},
		{"copied to where the clock is late", machine{System: "two", MACs: []string{"x"}}, begun, later.Add(time.Second)},
	} {
		c.here.Settled = c.now
		if since, err := settle(st, c.here); err != nil || !since.Equal(c.since) {
			t.Errorf("%s: since %s, %v; want %s", c.what, since.UTC(), err, c.since)
		}
	}
}
