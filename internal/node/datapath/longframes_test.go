package datapath

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// to returns the headers of a frame for the station whose MAC and IPv4 address end in n.
func to(n byte) []byte {
	f := make([]byte, 54)
	f[5], f[33] = n, n
	return f
}

// judges counts the checks of each station. By default it accepts those with even numbers.
type judges struct {
	mu        sync.Mutex // for what follows
	asked     map[byte]int
	refuses   bool
	forwarded uint64
}

func (j *judges) judge(s Station) (bool, uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.asked[s.MAC[5]]++
	return s.MAC[5]%2 == 0 && !j.refuses, j.forwarded
}

// now changes the verdicts.
func (j *judges) now(refuses bool, forwarded uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.refuses, j.forwarded = refuses, forwarded
}

// want asserts how often stations 2 and 3 were checked.
func (j *judges) want(t *testing.T, two, three int) {
	t.Helper()
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.asked[2] != two || j.asked[3] != three {
		t.Errorf("asked %v, want %d and %d times", j.asked, two, three)
	}
}

// A station gets long frames only after a check. It is checked again while frames arrive, and forgotten when they stop.
func TestLongFramesAreFoundOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		l, j := NewLongFrames(), judges{asked: map[byte]int{}}
		go func() { _ = l.Run(ctx, j.judge) }()
		synctest.Wait()
		for _, n := range []byte{2, 3} {
			if l.takes(0, to(n)) {
				t.Errorf("%d takes long frames before anybody looked", n)
			}
			synctest.Wait()
			if got := l.takes(0, to(n)); got != (n == 2) {
				t.Errorf("%d takes long frames: %v", n, got)
			}
		}
		j.now(true, 0)
		time.Sleep(longLook + time.Millisecond)
		synctest.Wait()
		if l.takes(0, to(2)) {
			t.Error("not looked at again")
		}
		j.want(t, 2, 2)
		j.now(false, 0)
		time.Sleep(longLook)
		synctest.Wait()
		if !l.takes(0, to(2)) {
			t.Error("what did not take long frames once never does")
		}
		j.want(t, 3, 2)
		j.now(false, 7)
		time.Sleep(longLook)
		synctest.Wait()
		if l.takes(0, to(2)) {
			t.Error("a router takes long frames")
		}
		time.Sleep(longLook)
		synctest.Wait()
		if !l.takes(0, to(2)) {
			t.Error("what was a router once never takes long frames")
		}
		time.Sleep(10 * longLook)
		synctest.Wait()
		if n := len(*l.Known.Load()); n != 0 {
			t.Errorf("%d stations known to whom nothing was sent", n)
		}
		j.want(t, 6, 2)
	})
}

// A peer that invents stations neither fills the memory nor displaces others.
func TestLongFramesKnowSoMany(t *testing.T) {
	l := NewLongFrames()
	for i := range 2 * longMost {
		l.learn(Station{Addr: [4]byte{10, 0, byte(i >> 8), byte(i)}}, func(Station) (bool, uint64) { return true, 0 })
	}
	if n := len(*l.Known.Load()); n != longMost {
		t.Errorf("%d known", n)
	}
	if f := to(0); l.takes(0, append(f[:30], 10, 0, 255, 255)) {
		t.Error("one too many is known")
	}
}
