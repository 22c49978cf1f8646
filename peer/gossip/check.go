package gossip

import "fmt"

// Check returns the first violated invariant.
func (l *Log[K, V]) Check() error {
	tombstones, logged, last := 0, 0, uint64(0)
	for k, e := range l.own.entries {
		if e.Key != k || e.Version == 0 || e.Version > l.own.version {
			return fmt.Errorf("gossip: entry %v is %v in version %d of %d", k, e.Key, e.Version, l.own.version)
		}
		if e.Removed {
			tombstones++
		}
	}
	if tombstones != l.own.tombstones {
		return fmt.Errorf("gossip: %d tombstones, counted as %d", tombstones, l.own.tombstones)
	}
	for _, e := range l.own.log {
		if e.Version <= last {
			return fmt.Errorf("gossip: version %d is logged after %d", e.Version, last)
		}
		if last = e.Version; l.own.current(e) {
			logged++
		}
	}
	if logged != len(l.own.entries) {
		return fmt.Errorf("gossip: the log has %d of %d entries", logged, len(l.own.entries))
	}
	for n, o := range l.origins {
		bytes := 0
		for _, v := range o.entries {
			bytes += l.cfg.Size(v)
		}
		if n == l.cfg.Name || o.known > o.head || o.applied > o.announced || bytes != o.bytes {
			return fmt.Errorf("gossip: origin %s is known up to %d of %d, with %d bytes counted as %d", n, o.known, o.head, bytes, o.bytes)
		}
	}
	return nil
}
