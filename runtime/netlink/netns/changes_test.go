package netns

import (
	"testing"
	"time"

	"weave.example/weave/internal/testing/skip"
)

// Without a notification, Any reports true only once a minute. If notifications are unavailable, it always does.
func TestHostChanges(t *testing.T) {
	now := time.Unix(1000, 0)
	deaf := &HostChanges{fd: -1}
	for range 2 {
		if !deaf.Any(now) {
			t.Error("not looked although nobody tells")
		}
	}
	h := WatchHost()
	defer h.Close()
	if h.fd < 0 {
		skip.Because(t, "the kernel does not tell of changes of addresses")
	}
	if !h.Any(now) {
		t.Error("never looked yet")
	}
	if n := testing.AllocsPerRun(100, func() { h.Any(now) }); n > 0 {
		t.Errorf("%v allocations to find nothing", n)
	}
	if !h.Any(now.Add(recheckAfter)) {
		t.Error("not looked for too long")
	}
	h.Close()
	if !h.Any(now.Add(recheckAfter)) {
		t.Error("believed a socket that is closed")
	}
}
