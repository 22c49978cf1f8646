// Package server serves the operations of package api over HTTP.
//
// It serves all handlers on unix sockets, where it checks the caller's credentials. On TCP, which any local user can reach, it serves only
// the public ones, the metrics and the page. An operation needs no code here. The routes that answer in a format of their own, or that
// Weave Net had under another path, are adapters in released.go.
//
// A Server calls handlers from many goroutines. All of its goroutines end before Run returns.
package server
