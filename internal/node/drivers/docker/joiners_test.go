package docker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"weave.example/weave/runtime"
)

// Docker is asked only about what has changed, and about all after a connection, a failure or a burst.
func TestJoinersRefresh(t *testing.T) {
	inDocker := []string{"old"}
	known := map[string]bool{"gone": true}
	var asked string
	var failure error
	j := joiners{due: make(chan struct{}, 1), exists: map[string]bool{}}
	j.list = func(_ context.Context, ids ...string) (found []runtime.Container, _ error) {
		asked = fmt.Sprint(ids)
		for _, id := range inDocker {
			if len(ids) == 0 || slices.Contains(ids, id) {
				found = append(found, runtime.Container{ID: id})
			}
		}
		return found, failure
	}
	j.set = func(outdated func(string) bool, found []runtime.Container) {
		maps.DeleteFunc(known, func(id string, _ bool) bool { return outdated(id) })
		for _, c := range found {
			known[c.ID] = true
		}
	}
	step := func(change runtime.Change, id, wantAsked string, want ...string) {
		t.Helper()
		asked = "nothing"
		j.notice(runtime.Event{Change: change, ID: id})
		err := j.refresh(t.Context())
		if got := slices.Sorted(maps.Keys(known)); asked != wantAsked || !slices.Equal(got, want) || !errors.Is(err, failure) {
			t.Errorf("event %d of %s: asked for %s and knows %q, %v; want %s and %q", change, id, asked, got, err, wantAsked, want)
		}
	}
	step(runtime.Watching, "28", "[]", "old")
	step(runtime.Created, "plain", "[plain]", "old")
	inDocker = append(inDocker, "new")
	step(runtime.Created, "new", "[new]", "new", "old")
	step(runtime.Died, "new", "nothing", "new", "old")
	step(runtime.Removed, "old", "nothing", "new")
	inDocker = []string{"new", "missed"}
	failure = errors.New("busy")
	step(runtime.Created, "missed", "[missed]", "new")
	failure = nil
	step(runtime.Started, "missed", "[]", "missed", "new")
	for i := range maxJoinerIDs {
		j.notice(runtime.Event{Change: runtime.Created, ID: fmt.Sprint(i)})
	}
	step(runtime.Renamed, "new", "[]", "missed", "new")
}
