// Package client calls the operations of package api on a daemon's control socket.
//
// [Call] returns an operation's reply, and [Text] what its route answers to a script. Both work with the daemon of an earlier release, as
// far as that has the route and its answer holds the reply. A Client is safe for concurrent use.
package client
