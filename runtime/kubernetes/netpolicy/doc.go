// Package netpolicy says in terms of weave's own policies what network policies of a cluster ask for. It is a pure core: no socket, clock,
// file or goroutine.
//
// # Nouns
//
//   - A Core knows the cluster's pods, namespaces and network policies. Step tells it of changes.
//   - A Side is one of two policies of package filter: what this node's pods may send (Egress), and what they may receive (Ingress). A packet
//     has to pass both, and whatever else holds for the network.
//
// # Translation
//
// A node holds its own pods to their policies, as it is the one that hears first of their labels and addresses. So of the thousands of
// policies in a cluster only those that select a pod here become rules:
//
//	allow PEERS -> PODS protocol ports     each rule of each policy, for the pods here that the policy selects
//	deny  *     -> selected                pods here that any policy of this direction selects
//	default allow
//
// and the other way round for what pods send. Who is meant are endpoints of package filter, one for each pod with addresses of its own. They have the
// pod's labels and more, beginning with a colon, which no label of a user does: the namespace's name and labels, the node, and the number of
// each named port. A named port becomes a rule for each number that pods have for it.
//
// Step tells whether there is another document, or only other members of the one there was.
//
// # What does not belong here
//
// Where objects come from (runtime/kubernetes/client), who enforces documents (runtime/netlink), and when.
package netpolicy
