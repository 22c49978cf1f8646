package node

import (
	"context"
	"net/netip"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
)

// The removal of a namespace's member cancels the job for its exit, which may have forgotten the member but not its names.
func TestRemovalEndsNamesWithoutRecord(t *testing.T) {
	n := newManyNode(t)
	id := strings.Repeat("a", 64)
	if err := n.names.Server.Register(t.Context(), id, []string{"app.weave.local"}, []netip.Prefix{netip.MustParsePrefix("10.32.0.2/12")}); err != nil {
		t.Fatal(err)
	}
	n.drivers.Watcher.Event(new(inventory.Engine), runtime.Event{ID: id, Change: runtime.Removed})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if !wait.Until(ctx, time.Millisecond, func() bool { return len(n.names.Server.Registered(id)) == 0 }) {
		t.Errorf("got the names %v, want none", n.names.Server.Registered(id))
	}
}
