// Package singles keeps a single service on one host, and moves its names.
//
// Singles drives the core, dns/single. Claims speaks for this host's containers. A container claims its service before it gets an interface, and
// is refused if it is a copy. A copy that runs all the same has no names, and its engine is not asked for them either. A claim outlives its
// container's stop, and ends with its removal.
//
// All methods are safe for concurrent use.
package names
