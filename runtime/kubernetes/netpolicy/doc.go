// Package netpolicy translates a cluster's network policies into policies of package filter. It is a pure core: it uses no socket, clock,
// file or goroutine.
//
// A Core holds the cluster's pods, namespaces and network policies. It keeps two Sides: one for what this node's pods may send (Egress)
// and one for what they may receive (Ingress). A packet must pass both, and also the network's own policy. Step applies changes and
// reports, per side, either a new document or changes to the members of the current one.
//
// # Translation
//
// Each node enforces the policies of its own pods, because it is the first to learn their labels and addresses. Of a cluster's thousands
// of policies, only those that select a local pod become rules. For ingress these are:
//
//	allow PEERS -> PODS protocol ports     for each rule of each policy; PODS are the local pods that the policy selects
//	deny  *     -> selected                the local pods that any policy of this direction selects
//	default allow
//
// For egress, source and destination are swapped.
//
// Each pod with its own addresses becomes a filter.Endpoint. Besides the pod's labels it has synthetic ones for the namespace's name and
// labels, the node, and the number of each named port. These begin with a colon, which a user's label cannot. A named port becomes one
// rule for each number that pods use for it.
//
// Package client fetches the objects. Package policies decides when to enforce the documents.
package netpolicy
