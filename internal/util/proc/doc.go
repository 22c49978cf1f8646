// Package proc lists processes and reads their files in the proc file system; see proc(5).
//
// A process can end at any time, and the caller may lack the right to inspect it. So a file that cannot be read counts as empty.
//
// All functions are safe for concurrent use.
package proc
