package datapath

import (
	"context"
	"os"
	"runtime"
	"sync"
	"testing"
	"time"
	"unsafe"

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

// steadyQueue has a packet whenever its timer has expired. Like a TAP, it does not involve Go's scheduler.
type steadyQueue struct {
	TapQueue
	timer int
}

func (q steadyQueue) Control(f func(uintptr)) error { f(uintptr(q.timer)); return nil }

func (q steadyQueue) TryRead(b []byte) (int, error) {
	n, _, errno := unix.RawSyscall(unix.SYS_READ, uintptr(q.timer), uintptr(unsafe.Pointer(&b[0])), 8)
	if errno != 0 {
		return 0, nil
	}
	return int(n), nil
}

// While steady traffic keeps a single worker awake, other goroutines still learn that their descriptors are readable.
func TestBusyWorkerLeavesThePoller(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	timer := func(first, every time.Duration) int {
		fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
		if err == nil {
			err = unix.TimerfdSettime(fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(first)), Interval: unix.NsecToTimespec(int64(every))}, nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		return fd
	}
	traffic := steadyQueue{timer: timer(200*time.Millisecond, time.Millisecond)} // after the process has gone to sleep
	defer unix.Close(traffic.timer)
	message := os.NewFile(uintptr(timer(400*time.Millisecond, 0)), "timer")
	defer message.Close()

	dp := NewDataplane(stack.NewSwitch(stack.Config{}), session.NewClock(time.Now()))
	dp.Sockets = []SocketPair{{}}
	dp.AddNext(&LocalPort{Queues: []TapQueue{traffic}})
	workers, err := NewWorkers(dp, 1, false)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = workers[0].Run(ctx) })
	defer running.Wait()
	defer cancel()

	const limit = 20 * time.Second
	began := time.Now()
	_ = message.SetReadDeadline(began.Add(limit))
	if _, err := message.Read(make([]byte, 8)); err != nil || time.Since(began) >= limit {
		t.Errorf("a goroutine got its message only after %v: %v", time.Since(began), err)
	}
}
