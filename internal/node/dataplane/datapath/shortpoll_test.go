package datapath

import (
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A short poll ends on timeout and on wake, and tells them apart.
func TestShortPollEnds(t *testing.T) {
	w, err := newWaiter()
	if err != nil {
		t.Fatal(err)
	}
	woken := func() bool { w.poll(shortWait); return w.woken }
	for tries := 0; ; tries++ { // a signal of the runtime may end one early
		before := time.Now()
		if !woken() {
			if took := time.Since(before); took < shortWait {
				t.Errorf("a doze ended by itself after %v", took)
			}
			break
		}
		if tries == 100 {
			t.Fatal("nothing was there, and no doze lasted")
		}
	}
	w.wake()
	if !woken() {
		t.Error("a doze missed that it was woken before")
	}
	for range 20 { // the wake-up is consumed, so later polls run to their timeout
		if !woken() {
			return
		}
	}
	t.Error("twenty dozes were each ended by one wake")
}

// Every way to wait names the readable descriptors in order, with epoll and without.
func TestWaiterNamesReadable(t *testing.T) {
	w, err := newWaiter()
	if err != nil {
		t.Fatal(err)
	}
	var writers []*PipeEnd
	for range 3 {
		a, b, err := NewPipe()
		if err != nil || w.add(a) != nil {
			t.Fatal("cannot add a pipe: ", err)
		}
		t.Cleanup(func() { _, _ = a.Close(), b.Close() })
		writers = append(writers, b)
	}
	for _, i := range []int{2, 0} {
		if err := writers[i].WriteV([][]byte{{1}}); err != nil {
			t.Fatal(err)
		}
	}
	for _, with := range []string{"epoll", "ppoll"} {
		for name, wait := range map[string]func() []int{"look": w.look, "wait": w.wait, "pace": func() []int { return w.poll(paceEvery) }} {
			if w.wake(); !slices.Equal(wait(), []int{0, 2}) || !w.woken {
				t.Errorf("%s with %s = %v, woken: %v", name, with, w.ready, w.woken)
			}
		}
		w.closeSet()
	}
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
			w.poll(shortPollLimit)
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
