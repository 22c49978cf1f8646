// Package check diagnoses whether weave can work on this host and reach other hosts, before or after launch. Each Finding is fine, or says
// what to do.
//
// Checks try things out: they run the daemon's code in temporary network namespaces (features.go), open ports and send packets. For weave's own
// ports, the firewall check can only read the rules and simulate a packet (ruleset.go), so its best result is Untried. Packets go only to the
// hosts in Options and to the name servers. The package leaves no change behind, though the kernel may load modules.
//
// Run performs its checks in sequence. Several calls may run concurrently.
package check
