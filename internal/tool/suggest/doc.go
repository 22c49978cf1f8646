// Package suggest writes the policy that allows some flows and denies everything else.
//
// The replicas of a service become one group, so the policy holds when they move or multiply. Names and labels are not unique, and a
// policy has wildcards but no quotes, so the criteria of one service may match another. Each group is therefore tried on all known ends,
// and narrowed until it has no stranger.
//
// Rules are joined only if they differ in just their sources, their destinations or their protocols. The only ports that they allow unseen
// are those of the transfers of FTP and TFTP.
//
// For a Kubernetes cluster it writes NetworkPolicy objects instead, one for each workload. For a Compose project it can write labels.
//
// Its functions are pure.
package suggest
