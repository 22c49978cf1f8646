package netlink

import (
	"net/netip"
	"sync"
	"time"
)

// Cached returns a function that calls look, such as Host.Locals, at most once a second. After an error it returns the last known list.
// The function is safe for concurrent use, and callers must not modify the list.
func Cached(look func() ([]netip.Prefix, error)) func() []netip.Prefix {
	var mu sync.Mutex
	var looked time.Time
	var known []netip.Prefix
	return func() []netip.Prefix {
		mu.Lock()
		defer mu.Unlock()
		if now := time.Now(); now.Sub(looked) >= time.Second {
			looked = now
			if list, err := look(); err == nil {
				known = list
			}
		}
		return known
	}
}
