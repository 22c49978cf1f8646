// Package client is a small client of the Kubernetes API. It uses plain HTTP and JSON instead of client-go.
//
//   - A Config holds the server's address and the credentials. ServiceAccount reads it inside a pod, Kubeconfig from a file.
//   - A Client sends single requests: Get and Patch.
//   - A Feed lists and watches all objects of a kind and reports only changes.
//
// # How a feed recovers
//
//	a watch ends or is cut         the next watch starts after the last complete event
//	the server does not answer     the feed retries after 0.2 s, backing off to 5 s
//	the server sends Retry-After   the feed waits that long, at most ten minutes; so do single requests
//	the version has expired        the feed lists all objects again and reports the differences
//
// The receiver thus keeps the last known state while the server is unavailable. An outage never looks like a deletion.
//
// The methods of Client are safe for concurrent use. Feed.Run starts no goroutine: it calls OnUpdate and OnError itself and reads nothing
// while they run.
//
// The objects are defined in package kubernetes.
package client
