// Package check finds out whether weave can work on this host, and with others, before or after it is launched.
//
// Nouns: a Finding is one thing that was looked at: it is fine, or its text says what to do.
//
// Things are tried rather than read about: devices are made in a network namespace that is gone afterwards, ports are opened, packets
// are sent. The firewall is the exception: its rules are read, and a packet is followed through them (ruleset.go).
// Nothing is sent to anybody but the hosts in Asked, and nothing is changed.
//
// Concurrency: Run is one goroutine after the other; several may run.
//
// What does not belong here: mending anything.
package check
