// Package sandbox runs a program of the host in new namespaces, with or without root.
//
// A multithreaded process can neither create nor enter a user namespace, so the work takes two processes of this executable:
//
//	outer ── Start or Join ──► inner ── Supervise ──► program
//
// The outer process is the one that the user started, and stays in the user's namespaces. The inner process has all capabilities in its
// user namespace. It calls Inner, prepares the namespaces and starts the program. Signals pass from the outer process to the program, and
// the exit code passes back. If the outer process is killed, the inner one kills the program.
//
// All three stay in the caller's process group, so job control and pipelines work.
//
// Check explains why a machine refuses all this. The functions in mounts.go act on the mount namespace of the calling thread.
//
// Nothing here is safe for concurrent use, except Check, Restricted, OnThread and Parent.Start.
package sandbox
