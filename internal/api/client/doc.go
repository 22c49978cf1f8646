// Package client calls the operations of package api on a daemon's control socket.
//
// [Call] returns an operation's reply, and [Text] what its route answers to a script. A Client is safe for concurrent use.
package client
