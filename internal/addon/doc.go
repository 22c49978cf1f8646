// Package addon makes weave the network of a Kubernetes cluster: what `weave kube` does beside the daemon, in each pod of a DaemonSet.
//
// # Nouns
//
//   - A Cluster is what the API server says: nodes, the ranges of services and pods.
//   - A Planner gets a node's ranges and peers from it, or from the last start while it is away.
//   - A Watch follows it, and tells the daemon: whom to connect to, whose addresses to take over, which passwords count.
//   - A Probe answers the kubelet: whether this node's network works, and if not, why.
//
// # What happens when…
//
//	the cluster is new                 the first pod chooses a range of each family and writes them into the ConfigMap weave for the others
//	a node is there, or gone           its address becomes a target, or none; who is gone for good is removed from the ring of addresses
//	the API server is away             everything stays as it was
//	the Secret changes                 what is new in it is accepted; what is not in it any more is retired once all hosts accept the rest
//	the DaemonSet is updated           the new pod waits for the old one's end, and goes on where that was
//	the DaemonSet is deleted           the pod takes everything of weave's away from the node as it ends
//
// # Who may call what
//
// A Watch has one Run. Probe.Set may be called by all.
//
// # What does not belong here: how frames and addresses are handled (the daemon, asked by internal/api), what containers get (the CNI
// plugin), who may talk to whom (network policies).
package addon
