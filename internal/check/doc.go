// Package check diagnoses whether weave can work on this host and reach other hosts, before or after launch. Each Finding is fine, or says
// what to do.
//
// Checks try things out: they create devices in a temporary network namespace, open ports and send packets. The firewall check is the
// exception: it reads the rules and simulates a packet (ruleset.go). Packets go only to the hosts in Options. The package changes and repairs
// nothing.
//
// Run performs its checks in sequence. Several calls may run concurrently.
package check
