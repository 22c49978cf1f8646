// Package podpolicies holds the pods of this host to the network policies of their Kubernetes cluster.
//
// Loop follows pods, namespaces and policies (runtime/kubernetes/client), has a netpolicy.Core say what they mean, and the kernel enforce it
// (runtime/netlink/podpolicy.go). Nothing is changed before all three kinds were heard of: what an earlier daemon left in the kernel holds until
// then, and so it does while the API server is away.
//
// # Before a pod's first packet
//
// The cluster knows a pod's labels before it runs, and its addresses some time after. So who has given it addresses calls AwaitPod, which returns
// once the kernel has them where policies mean the pod.
//
// AwaitPod, Explain, Addresses and Status may be called concurrently, from before Run on.
//
// What does not belong here: the policy of the network (internal/node/policies), which goes on to count beside these.
package podpolicies
