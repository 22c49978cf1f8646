// Package faults is an Ethernet switch whose links can be cut, delayed and slowed, and can lose frames. It is the network of weave lab.
//
// Every ordered pair of ports is a link with faults and counters of its own. A frame passes these stages:
//
//	down? ── loss ── queue, drained at the rate ── delay ± jitter ── down? ── deliver
//
// Each link draws its own random numbers, with separate streams for loss and jitter. With the same seed, the n-th frame on a link therefore
// meets the same fate, whatever other links carry.
//
// A Switch reads no clock, and is not safe for concurrent use.
package faults
