// Package resident reduces the resident memory of a long-running process.
//
// Starting a Go program of this size touches most of its executable, and joins and reports leave garbage. GiveBack returns both to the
// operating system. Package internal/node decides when: after the start or a burst of work, never on the frame path. GiveBack is safe for
// concurrent use.
package resident
