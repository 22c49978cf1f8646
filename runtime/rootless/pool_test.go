package rootless

import (
	"context"
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// filled is a Pool whose sockets are files. It counts its refills.
func filled(t *testing.T, fail *bool) (*Pool, *int) {
	t.Helper()
	made := 0
	return NewPool(func(_ context.Context, n int) ([]*os.File, error) {
		made++
		if *fail {
			return nil, errors.New("the container has rules of its own")
		}
		var out []*os.File
		for range n {
			f, err := os.Open(os.DevNull)
			if err != nil {
				t.Error(err)
				return out, err
			}
			out = append(out, f)
		}
		return out, nil
	}), &made
}

// A Pool fills at the first Take, refills when half is gone, and shrinks when it is idle.
func TestPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fail bool
		p, made := filled(t, &fail)
		defer p.Close()
		take := func(want bool) {
			t.Helper()
			f, _ := p.Take()
			if (f != nil) != want {
				t.Fatalf("a socket: %t, want %t", f != nil, want)
			}
			if f != nil {
				f.Close()
			}
			synctest.Wait()
		}
		for range 3 * poolSize {
			take(true)
		}
		if *made < 4 || *made > 8 {
			t.Errorf("sockets were made %d times", *made)
		}
		time.Sleep(poolIdle + time.Second)
		synctest.Wait()
		if len(p.free) != poolKept {
			t.Errorf("%d sockets are left when idle", len(p.free))
		}
		fail = true
		*made = 0
		for range poolKept {
			take(true)
		}
		for range 10 {
			take(false)
		}
		if *made != 1 {
			t.Errorf("after a failure it was tried %d times at once", *made)
		}
		fail = false
		time.Sleep(poolPause + time.Second)
		take(false) // Take does not wait after a failure
		take(true)
	})
}

// Take soon returns nil while a child hangs.
func TestPoolWaitsNotForLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool(func(ctx context.Context, _ int) ([]*os.File, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		})
		defer p.Close()
		began := time.Now()
		if f, _ := p.Take(); f != nil || time.Since(began) != poolWait {
			t.Errorf("a socket: %t, after %v", f != nil, time.Since(began))
		}
	})
}

// Closing a Pool cancels the context of its sockets, and closes those of a late refill.
func TestPoolClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fail bool
		p, _ := filled(t, &fail)
		_, until := p.Take()
		p.Close()
		synctest.Wait()
		if until.Err() == nil || len(p.free) != 0 {
			t.Errorf("closed, it has %d sockets, and their context says %v", len(p.free), until.Err())
		}
		if f, _ := p.Take(); f != nil {
			t.Error("a closed pool has sockets")
		}
	})
}
