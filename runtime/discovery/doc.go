// Package discovery describes containers in Docker's API, for programs that find their targets there: reverse proxies and monitors.
//
// A Server answers from the last Listing that it was given. It changes nothing, calls no engine, and interprets no label. Its replies
// have only the fields in replies.go, so nothing else about a container can leak.
//
// It keeps no queue of events. Each stream remembers the Listing that its reader knows, and sends the difference to the latest one. So a
// slow reader gets fewer events, and never misses a change that lasts.
//
// A Server is safe for concurrent use.
package discovery
