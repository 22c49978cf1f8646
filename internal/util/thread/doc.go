// Package thread runs functions on threads in other namespaces.
//
// Namespaces belong to a thread, and the Go scheduler moves goroutines between threads. A goroutine must therefore be locked to its thread
// before it enters one, and a thread that cannot return must never be unlocked. Go then ends the thread with the goroutine.
//
//   - InNetwork visits a network namespace, and reuses the thread.
//   - Run provides a thread that is discarded, and Enter moves it.
//
// Go never ends the main thread, and /proc/self shows its namespaces. A program must lock it in an init function, so that these functions
// never get it. Goroutines that a function starts run on other threads, in the process's own namespaces.
//
// The functions are safe for concurrent use.
package thread
