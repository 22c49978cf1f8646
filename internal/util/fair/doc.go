// Package fair shares a server's limited number of connections among its clients, so that none can lock the others out.
//
// A source is a user of this host, or else an IP address. On loopback an address says nothing: all users have the same one, and each can
// choose any other.
//
// While there is room, a source may have any number of connections. At the limit, the source with the most loses its oldest.
//
// A Table is safe for concurrent use. The package starts no goroutines and closes no connections.
package fair
