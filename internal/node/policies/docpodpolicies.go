// Package podpolicies enforces the network policies of a Kubernetes cluster for this host's pods.
//
// A PodEnforcer watches pods, namespaces and policies (runtime/kubernetes/client), translates them with a netpolicy.Core, and passes the rules to
// the kernel through a PodBridge. It changes nothing until all three kinds have been listed. The rules of an earlier daemon stay in force
// until then, and the current rules stay while the API server is unavailable.
//
// The PodEnforcer also keeps an inventory of workloads and Services, for traces, flows and suggested policies. Enforcement does not wait for it,
// so it works under a role that may not read them.
//
// # A pod's first packet
//
// The cluster knows a pod's labels before the pod runs, but its addresses only later. The code that assigns the addresses therefore calls
// AwaitPod, which returns once the kernel's rules cover them. While the kernel refuses the rules, AwaitPod fails and the bridge is closed
// (runtime.PolicyRefusal).
//
// All methods but Restore and Run are safe for concurrent use, even before Run.
//
// The network's own policy (internal/node/policies) applies in addition.
//
// Kubernetes objects are not gossiped. Each node gets them sooner from the API server, and the node that starts a pod knows its labels
// before any other node knows its address.
package policies
