// Package server answers DNS queries. It resolves the network's names from a dns.Index, and forwards all other queries to upstream
// servers through a cache.
//
// A Server serves the sockets that it is given, either the host's (see Listen) or those of a user-space network stack. Upstreams lists
// the servers to forward to. The list is fixed, or comes from a file such as /etc/resolv.conf, which is reloaded when it changes.
//
// Address queries in the domain and cache hits take a fast path that works directly on the wire format and does not allocate.
// github.com/miekg/dns handles the rest. Any input results in an answer, an error response or a silent drop.
//
// A forwarded query takes this path. A cache miss counts against the client's limits and may be refused:
//
//	query ─► cache ─► waitSlots ─► flights ─► Upstreams ─► servers
//	                               (identical questions share one upstream query)
//
// A Front serves one client that has name servers of its own. It answers the names of the client's networks, and leaves all other messages to
// those servers.
//
// A Server starts goroutines only inside Run, Accept and ServeStream. Its methods are safe for concurrent use.
//
// Package dns decides which names exist, and internal/node which addresses to listen on.
package server
