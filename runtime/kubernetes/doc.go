// Package kubernetes has what weave reads of a cluster's objects. It is a pure core: no socket, clock, file or goroutine.
//
// The nouns are Kubernetes' own: Pod, Namespace, Node, Secret, NetworkPolicy. Each has the fields that weave uses and no others, so
// that thousands of them stay small.
//
// What does not belong here: how objects are fetched (runtime/kubernetes/client).
package kubernetes
