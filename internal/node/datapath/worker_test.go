package datapath

import (
	"context"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/peer/session"
	"weave.example/weave/stack"
)

// checkedContext calls after between reading its error and returning it.
type checkedContext struct {
	context.Context
	after func()
}

func (c checkedContext) Err() error {
	defer c.after()
	return c.Context.Err()
}

// A worker stops even if its context ends just after it has checked it, so that the wake-up arrives before the turn's poll.
func TestWorkerStopsWhenCancelledBeforeTurn(t *testing.T) {
	dp := NewDataplane(stack.NewSwitch(stack.Config{}), session.NewClock(time.Now()))
	dp.Sockets = []SocketPair{{}}
	workers, err := NewWorkers(dp, 1, false)
	if err != nil {
		t.Fatal(err)
	}
	l, done := workers[0], make(chan error, 1)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		done <- l.Run(checkedContext{ctx, sync.OnceFunc(func() {
			cancel()
			for n := 0; n <= 0; { // until the wake-up is there
				n, _ = unix.Poll(l.Waiter.fds[:1], -1)
			}
		})})
	}()
	select {
	case err := <-done:
		if err != nil {
			t.Fatal(err)
		}
	case <-time.After(20 * time.Second):
		t.Fatal("the worker sleeps although its context has ended")
	}
}
