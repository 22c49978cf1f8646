// Package peercred identifies the process at the other end of a unix socket (SO_PEERCRED, unix(7)). The kernel records the credentials when
// that process connects or listens, and does not update them. It also finds the user at the other end of a local TCP connection or
// datagram.
//
// The functions are safe for concurrent use.
package peercred
