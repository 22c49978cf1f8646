package session

import (
	"math"
	"sync/atomic"
)

// guard lets many goroutines use a key while another may close it. No goroutine enters after close, and the last one to leave wipes the
// key, so it is never wiped while in use.
//
// After close, users holds math.MinInt64 plus the number of users, and is thus negative.
type guard struct {
	users atomic.Int64
	wiped atomic.Bool
}

// enter reports whether the key may be used. The caller must call leave in either case.
func (g *guard) enter() bool { return g.users.Add(1) > 0 }

// leave reports whether the caller must wipe the key: it is closed and this was its last user.
func (g *guard) leave() bool {
	return g.users.Add(-1) == math.MinInt64 && g.wiped.CompareAndSwap(false, true)
}

// close prevents further entering and reports whether the caller must wipe the key. It may be called more than once.
func (g *guard) close() bool {
	for {
		n := g.users.Load()
		if n < 0 {
			return false
		}
		if g.users.CompareAndSwap(n, n+math.MinInt64) {
			return n == 0 && g.wiped.CompareAndSwap(false, true)
		}
	}
}
