package netlink

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"weave.example/weave/runtime"
)

// onStep is a log handler that is called with each step that a Host has performed.
type onStep func(step string)

func (onStep) Enabled(context.Context, slog.Level) bool { return true }
func (f onStep) WithAttrs([]slog.Attr) slog.Handler     { return f }
func (f onStep) WithGroup(string) slog.Handler          { return f }

func (f onStep) Handle(_ context.Context, r slog.Record) error {
	for a := range r.Attrs {
		if r.Message == "step" && a.Key == "do" {
			f(a.Value.String())
		}
	}
	return nil
}

// Reconcile repairs namespaces in parallel, lets no change in during a repair, and reports the namespace that has gone.
func TestReconcileInParallel(t *testing.T) {
	h := host(t)
	var wanted []runtime.Attachment
	for i := range 2 {
		a := attachment(resolved(t, h, newNamespace(t)), fmt.Sprintf("10.2.1.%d/24", i+1))
		a.MulticastRoute = false
		attach(t, h, a)
		a.MulticastRoute = true
		wanted = append(wanted, a)
	}
	gone := attachment(runtime.Target{Text: "gone", Path: "/proc/0/ns/net", ID: runtime.Identity{Dev: 1, Inode: 1}}, "10.2.1.9/24")
	meet := make(chan struct{})
	h.log = slog.New(onStep(func(step string) {
		if !strings.HasPrefix(step, runtime.AddRoute.String()) {
			return
		}
		if h.mu.TryLock() {
			h.mu.Unlock()
			t.Error("a change can begin during a repair")
		}
		select {
		case meet <- struct{}{}:
		case <-meet:
		case <-time.After(20 * time.Second):
			t.Error("no other namespace is being repaired")
		}
	}))
	lost, err := h.Reconcile(t.Context(), append(wanted, gone))
	if err != nil || len(lost) != 1 || lost[0].Target != gone.Target {
		t.Errorf("lost %v, %v; want only %v", lost, err, gone.Target)
	}
	for _, a := range wanted {
		if !inspect(t, h, a.Target).MulticastRoute {
			t.Errorf("%s is not repaired", a.Target)
		}
	}
}
