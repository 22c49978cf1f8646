package ticker

import (
	"context"
	"iter"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Ticker sends the time on C every period. Like time.Ticker it drops ticks for a slow receiver.
type Ticker struct {
	C      <-chan time.Time
	send   chan time.Time
	period time.Duration
	next   time.Duration // since all.began; guarded by all.mu
	timer  *time.Ticker  // fallback if timerfd is unavailable
}

// New makes a Ticker. The first tick comes after at least half a period and at most one and a half.
func New(period time.Duration) *Ticker {
	t := &Ticker{send: make(chan time.Time, 1), period: period}
	t.C = t.send
	if !all.add(t) {
		t.timer = time.NewTicker(period)
		t.C = t.timer.C
	}
	return t
}

// Stop ends the ticks. It does not close C.
func (t *Ticker) Stop() {
	if t.timer != nil {
		t.timer.Stop()
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	all.list = slices.DeleteFunc(all.list, func(o *Ticker) bool { return o == t })
	if len(all.list) == 0 && all.clock != nil {
		_ = all.clock.file.Close() // ends run
		all.clock = nil
	}
}

// Reset changes the period and restarts it.
func (t *Ticker) Reset(period time.Duration) {
	if t.timer != nil {
		t.timer.Reset(period)
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	t.period = period
	all.schedule(t)
}

// Every yields a tick each period until ctx ends.
func Every(ctx context.Context, period time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		t := New(period)
		defer t.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case at := <-t.C:
				if !yield(at) {
					return
				}
			}
		}
	}
}

// all holds the process's tickers. While there are any, one goroutine waits for the earliest tick.
var all = tickers{began: time.Now()}

type tickers struct {
	began time.Time // time base: each tick is a multiple of its period after it

	mu    sync.Mutex
	list  []*Ticker
	clock *clock        // nil while there are no tickers
	armed time.Duration // when the clock fires, relative to began
}

// add registers t. It returns false if no timerfd can be created.
func (a *tickers) add(t *Ticker) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.clock == nil {
		c, err := newClock()
		if err != nil {
			return false
		}
		a.clock, a.armed = c, 0
		go a.run(c)
	}
	a.list = append(a.list, t)
	a.schedule(t)
	return true
}

// schedule computes a ticker's next tick and arms the clock if that is the earliest.
func (a *tickers) schedule(t *Ticker) {
	now := time.Since(a.began)
	t.next = (now + t.period + t.period/2).Truncate(t.period)
	if a.clock != nil && (a.armed == 0 || t.next < a.armed) {
		a.arm(now, t.next)
	}
}

func (a *tickers) arm(now, at time.Duration) {
	a.armed = at
	a.clock.set(max(at-now, 1))
}

// run sends ticks until the clock is closed.
func (a *tickers) run(c *clock) {
	for c.wait() {
		a.tick(c)
	}
}

func (a *tickers) tick(c *clock) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.clock != c {
		return
	}
	at := time.Now()
	now, next := at.Sub(a.began), time.Duration(0)
	for _, t := range a.list {
		if t.next <= now {
			select {
			case t.send <- at:
			default:
			}
			t.next = (now + t.period).Truncate(t.period)
		}
		if next == 0 || t.next < next {
			next = t.next
		}
	}
	if next != 0 {
		a.arm(now, next)
	}
}

// clock is a timerfd registered with Go's poller. Its system calls never block, so they are made raw: entering the scheduler would wake its
// monitor thread.
type clock struct {
	file *os.File
	raw  syscall.RawConn
}

func newClock() (*clock, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_CLOEXEC|unix.TFD_NONBLOCK)
	if err != nil {
		return nil, os.NewSyscallError("timerfd_create", err)
	}
	c := &clock{file: os.NewFile(uintptr(fd), "timerfd")}
	if c.raw, err = c.file.SyscallConn(); err != nil {
		_ = c.file.Close()
		return nil, err
	}
	return c, nil
}

// set arms the clock to fire once, after the given time.
func (c *clock) set(after time.Duration) {
	spec := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(after))}
	_ = c.raw.Control(func(fd uintptr) { // fails only while the clock is being closed
		_, _, _ = unix.RawSyscall6(unix.SYS_TIMERFD_SETTIME, fd, 0, uintptr(unsafe.Pointer(&spec)), 0, 0, 0)
	})
}

// wait blocks until the clock fires. It returns false when the clock is closed.
func (c *clock) wait() bool {
	return c.raw.Read(func(fd uintptr) bool {
		var times [8]byte
		_, _, errno := unix.RawSyscall(unix.SYS_READ, fd, uintptr(unsafe.Pointer(&times[0])), uintptr(len(times)))
		return errno != unix.EAGAIN
	}) == nil
}
