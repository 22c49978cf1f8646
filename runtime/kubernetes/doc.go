// Package kubernetes defines the cluster objects that weave reads. It is a pure core: it uses no socket, clock, file or goroutine.
//
// The types mirror those of Kubernetes but have only the fields that weave uses, so that thousands of objects need little memory.
//
// Package client fetches the objects.
package kubernetes
