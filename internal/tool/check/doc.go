// Package check diagnoses whether weave can work on this host and reach other hosts, before or after launch. Each Finding is fine, or says
// what to do.
//
// Checks try things out: they run the daemon's code in temporary network namespaces (features.go), open ports and send packets. The firewall
// check is the exception: it reads the rules and simulates a packet (ruleset.go). Packets go only to the hosts in Options. The package changes
// and repairs nothing, though the kernel may load modules.
//
// Run performs its checks in sequence. Several calls may run concurrently.
package check
