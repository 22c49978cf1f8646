package peer

import "math/bits"

// RoundCapacity returns a capacity for a slice of n elements that is reallocated whenever the network changes: the next power of two, or above 1024
// the next multiple of 1024.
//
// While a network forms, n takes every value. Each size class that was ever used costs the Go runtime about 15 KB permanently, however few
// objects it held, because the runtime never frees the blocks of its per-class span sets (runtime/mspanset.go).
func RoundCapacity(n int) int {
	const long = 1024
	switch {
	case n <= 0:
		return 0
	case n <= long:
		return 1 << bits.Len(uint(n-1))
	}
	return (n + long - 1) / long * long
}
