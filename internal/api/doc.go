// Package api implements the daemon's HTTP interface and its client.
//
// A Report describes a running daemon as plain data, and the Render functions turn it into the output of `weave status`. A Server serves
// all routes on unix sockets, where it checks the caller's credentials. On TCP, which any local user can reach, it serves only the
// read-only routes: status, report and metrics. Backends do the work behind the routes. A Client calls the unix socket.
//
// A Server calls its Backends from many goroutines, so they must be safe for concurrent use. All goroutines of a Server end before Run
// returns. A Client is safe for concurrent use.
//
// Handlers make no decisions: they parse the request, call one backend method, and write the response.
package api
