// Package kube tries weave as the network of a real Kubernetes cluster, as its users would: with kubectl, a manifest, and what pods see of
// each other.
//
// A Cluster is a control plane (etcd, API server, scheduler, controller manager) on the lab's underlay, and Nodes: machines of the lab with
// containerd, kubelet and kube-proxy. scripts/kubernetes.sh gets these programs: from conda-forge, or built from the module in the folder
// kubernetes. Without them (WEAVE_KUBERNETES) there is nothing to test. `make test` runs TestDualStack, `make test-kube` all tests.
//
//	           underlay, 10.99.0.254: etcd, API server …
//	     |                        |
//	node1 10.99.0.1          node2 10.99.0.2
//	kubelet, kube-proxy      kubelet, kube-proxy
//	  pods …                   pods …
//
// What does not belong here: tests that need no cluster.
package kube
