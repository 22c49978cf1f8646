// Package ticker helps with periodic work: Every wraps a time.Ticker in an iterator, and FileAt polls a path. Both are safe for concurrent
// use.
//
// Periodic work makes the system calls that cannot block as raw ones. An ordinary call wakes the monitor thread of Go's scheduler, which
// costs an idle process more than the call itself.
package ticker
