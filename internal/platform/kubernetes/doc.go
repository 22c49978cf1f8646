// Package kubernetes makes weave the network of a Kubernetes cluster. It is `weave kube`, which runs in each pod of a DaemonSet, and it
// installs and runs the CNI plugins (cni.go; sub-package cniplugin).
//
//   - A Pod runs the daemon, and the other parts beside it.
//   - A Cluster reads the nodes and the ranges of services and pods from the API server.
//   - A Planner derives the node's ranges and peers, or uses those of the last start while the API server is unavailable.
//   - Secrets reads the cluster's password, and generates one if the user has given none.
//   - A Watch updates the running daemon: its peers, the addresses that it takes over, and its passwords.
//   - A Predecessor is another add-on, for whose end the Pod waits.
//   - A Probe reports to the kubelet whether the node's network works, and if not, why.
//
// # Events
//
//	the cluster is new          the first pod chooses a range of each family and writes them to the ConfigMap weave
//	there is no password        the first pod writes one to the manifest's Secret; running pods restore it if it is emptied
//	a node is added             the daemons connect to its address
//	a node is deleted           the daemons stop connecting to it and take over its addresses
//	the API server is down      nothing changes
//	a Secret changes            new passwords are accepted; removed ones are retired once all hosts accept the remaining ones
//	the DaemonSet is updated    the new pod is ready once it has a plan; then the old one exits, and the new one continues with its state
//	the DaemonSet is deleted    the pod removes weave from the node as it exits
//
// Pod.Run and Watch.Run may be called only once. Probe.Set is safe for concurrent use, and Secrets.Read is not.
//
// Frames and addresses are handled by the daemon (reached through internal/api), pods' interfaces by the CNI plugin, and network policies
// by package policies.
package kubernetes
