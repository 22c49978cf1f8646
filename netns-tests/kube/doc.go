// Package kube tests weave as the network of a real Kubernetes cluster. Like a user, the tests run kubectl, apply a manifest and check
// which pods reach each other.
//
// A Cluster is a control plane (etcd, API server, scheduler, controller manager) on the lab's underlay, plus Nodes. A Node is a lab machine
// with containerd, kubelet and kube-proxy. scripts/kubernetes.sh installs these programs from conda-forge, or builds them from the module
// in the folder kubernetes. The tests need WEAVE_KUBERNETES to name them. `make test AREA=kube` runs them.
//
//	           underlay, 10.99.0.254: etcd, API server …
//	     |                        |
//	node1 10.99.0.1          node2 10.99.0.2
//	kubelet, kube-proxy      kubelet, kube-proxy
//	  pods …                   pods …
//
// Tests that need no cluster do not belong here.
package kube
