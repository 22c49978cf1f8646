package datapath

import (
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A short poll ends on timeout, on data and on wake, and reports false only on timeout.
func TestShortPollEnds(t *testing.T) {
	w, err := newWaiter()
	if err != nil {
		t.Fatal(err)
	}
	for tries := 0; ; tries++ { // a signal of the runtime may end one early
		before := time.Now()
		if !w.shortPoll(shortPollLimit) {
			if took := time.Since(before); took < shortPollLimit {
				t.Errorf("a doze ended by itself after %v", took)
			}
			break
		}
		if tries == 100 {
			t.Fatal("nothing was there, and no doze lasted")
		}
	}
	w.wake()
	if !w.shortPoll(shortPollLimit) {
		t.Error("a doze missed that it was woken before")
	}
	for range 20 { // the wake-up is consumed, so later polls run to their timeout
		if !w.shortPoll(shortPollLimit) {
			return
		}
	}
	t.Error("twenty dozes were each ended by one wake")
}

// Repeated short polls block neither the garbage collector nor other goroutines, although they bypass the scheduler.
func TestShortPollHoldsNobodyUp(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	w, err := newWaiter()
	if err != nil {
		t.Fatal(err)
	}
	var stop atomic.Bool
	done := make(chan struct{})
	go func() {
		defer close(done)
		for !stop.Load() {
			w.shortPoll(shortPollLimit)
		}
	}()
	turns := make(chan int)
	go func() {
		for i := range 1000 {
			turns <- i
		}
		close(turns)
	}()
	for i := range turns {
		if i%100 == 0 {
			runtime.GC()
		}
	}
	stop.Store(true)
	<-done
}

// Frames that arrive while a worker is awake must not wake Go's poller.
func TestOnlyLongWaitsTellGo(t *testing.T) {
	w, err := newWaiter()
	if err != nil {
		t.Fatal(err)
	}
	told := func() bool {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(w.atGate), Events: unix.POLLIN}}, 0)
		return err == nil && n > 0
	}
	for range 3 {
		w.wake()
		if told() {
			t.Fatal("Go's poller hears of what a worker takes by itself")
		}
		w.wait() // returns at once, as there is something
	}
	go func() {
		time.Sleep(10 * time.Millisecond)
		w.wake()
	}()
	if w.wait(); told() {
		t.Error("the gate stays open")
	}
}
