// Package server serves the operations of package api over HTTP.
//
// It serves all handlers on unix sockets, where it checks the caller's credentials. On TCP it serves only the read-only ones and the page,
// to the daemon's owner, to root, and below a secret path, the token. Everybody else gets the probe of health and masked metrics.
//
// An operation needs no code here. The routes that answer in a format of their own, or that Weave Net had under another path, are adapters
// in released.go.
//
// A Server calls handlers from many goroutines. All of its goroutines end before Run returns.
package server
