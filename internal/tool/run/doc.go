// Package run runs a program of the host in a network namespace of its own, for weave run.
//
//	weave run (Run) ──► weave run-init (Serve) ──► the program
//	  attaches and detaches    owns the namespace; relays outbound traffic and published ports
//
// Only the main thread of run-init is in the new network namespace. /proc shows that thread, so the daemon can attach the process like any
// other. All other threads stay in the host's network, where they open the sockets of the relays. Serve must therefore run on the main
// goroutine, locked to its thread.
//
// For an ordinary user, run-init is root of a user namespace, as the daemon expects. The program runs in a nested one, which maps root back
// to the user.
//
// The way out does not depend on the daemon or its options, and changes nothing on the host. It is a second interface, whose packets end in
// the egress of stack/host.
package run
