package coreloop

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/node/mesh"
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
		}, &mesh.Loop{}, peer.ChannelIPAM, nil)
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
