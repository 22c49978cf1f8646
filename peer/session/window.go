package session

import "golang.zx2c4.com/wireguard/replay"

// earlyMessages is the number of counter values that a window tracks without a replay.Filter.
const earlyMessages = 1024

// window detects replayed messages like replay.Filter, but allocates the filter's kilobyte only when a counter reaches earlyMessages. Most
// keypairs in a large network never get that far. The zero value is an empty window. It is not safe for concurrent use.
type window struct {
	early [earlyMessages / 64]uint64 // one bit per counter value seen
	full  *replay.Filter
}

// fresh reports whether a counter is new, inside the window and below limit, and marks it as seen.
func (w *window) fresh(counter, limit uint64) bool {
	if w.full != nil {
		return w.full.ValidateCounter(counter, limit)
	}
	if counter >= limit {
		return false
	}
	if counter >= earlyMessages {
		w.grow(limit)
		return w.full.ValidateCounter(counter, limit)
	}
	word, bit := &w.early[counter/64], uint64(1)<<(counter%64)
	seen := *word&bit != 0
	*word |= bit
	return !seen
}

// grow switches the window to a replay.Filter.
func (w *window) grow(limit uint64) {
	w.full = new(replay.Filter)
	for i := range uint64(earlyMessages) {
		if w.early[i/64]&(1<<(i%64)) != 0 {
			w.full.ValidateCounter(i, limit)
		}
	}
}
