// Package faults is an Ethernet switch whose links can be cut, delayed and slowed, and can lose, repeat and damage frames. It is the network
// of weave lab.
//
// Every ordered pair of ports has a link with faults and counters of its own. A frame passes these stages of it:
//
//	down? ── loss ── reset ── queue, drained at the rate ── corrupt, duplicate ── delay ± jitter ── down?
//
// A pair may have further links, each for the frames that a Match selects. A frame passes all that select it, and then the pair's own, so
// their faults add up.
//
// Each link draws its own random numbers, with a separate stream for each fault. With the same seed, the n-th frame on a link therefore
// meets the same fate, whatever other links carry.
//
// A Switch reads no clock, and is not safe for concurrent use.
package faults
