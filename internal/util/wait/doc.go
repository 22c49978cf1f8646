// Package wait holds the ways to wait: for a time, a condition, a goroutine or a signal. Each ends with its context.
// The functions share no state.
package wait
