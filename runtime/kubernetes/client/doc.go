// Package client is the edge to the API of a Kubernetes cluster: HTTP and JSON, nothing of client-go.
//
// # Nouns
//
//   - A Config says where the API server is and who asks: ServiceAccount reads it inside a pod, Kubeconfig from a file.
//   - A Client makes single requests: Get, Patch, Create, Delete.
//   - A Feed follows all objects of a kind: it lists them, watches what becomes of them, and tells only what has changed.
//
// # How a feed goes on
//
//	a watch ends, or its connection is cut   the next one begins behind the last event that arrived whole
//	the server does not answer               tried again after 0.2 s, then ever later, up to 5 s; what was told stays true
//	the server says Retry-After              tried again after that time, up to ten minutes; single requests wait for it too
//	the server has forgotten the version     all objects are listed anew, and what differs is told
//
// So whoever listens has the last known state for as long as the server is away, and never hears that everything is gone when nothing is.
//
// # Who may call what
//
// All methods of a Client may be called concurrently. Feed.Run starts no goroutine: it calls Tell and Trouble itself, and fetches nothing
// while they run.
//
// # What does not belong here
//
// What objects mean (package kubernetes), and what is done about them.
package client
