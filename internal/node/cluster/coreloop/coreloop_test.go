package coreloop

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/peer"
)

// No input is lost when more are queued than fit in one batch.
func TestFullBatchLosesNoInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const inputs = 3 * batch
		steps := 0
		l := New(Driver[int, struct{}, struct{}]{
			Step: func(_ time.Time, in int) Effects[struct{}, struct{}] {
				steps += in // a Tick is 0
				return Effects[struct{}, struct{}]{}
			},
			Deadline: func() time.Time { return time.Time{} },
			Look:     func() []int { return nil },
		}, &cluster.Mesh{}, peer.ChannelIPAM, nil)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		for range inputs {
			if err := l.Send(ctx, 1); err != nil {
				t.Fatal(err)
			}
		}
		go func() { _ = l.Run(ctx) }()
		synctest.Wait()
		if steps != inputs {
			t.Errorf("the core got %d of %d inputs", steps, inputs)
		}
	})
}

// A clean-up that outlasts the daemon's context does not wait for a loop that has ended.
func TestCallAfterEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(Driver[int, struct{}, struct{}]{
			Step:     func(time.Time, int) Effects[struct{}, struct{}] { return Effects[struct{}, struct{}]{} },
			Deadline: func() time.Time { return time.Time{} },
			Look:     func() []int { return nil },
		}, &cluster.Mesh{}, peer.ChannelIPAM, nil)
		ctx, stop := context.WithCancel(t.Context())
		stop()
		_ = l.Run(ctx)
		began := time.Now()
		for range 2 * queueLen {
			if _, err := l.Call(t.Context(), 1); !errors.Is(err, context.Canceled) {
				t.Fatalf("got %v, want a cancellation", err)
			}
		}
		if took := time.Since(began); took != endNotice {
			t.Errorf("the calls took %v", took)
		}
	})
}
