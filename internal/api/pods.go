package api

import (
	"fmt"
	"net/netip"
	"strings"
)

// AwaitPod returns once a cluster's network policies for a new pod are in force. Without a cluster it returns at once.
var AwaitPod = Op[PodAddresses, None]{Route: "POST /pod"}

// PodAddresses is a pod and the addresses that a CNI plugin gave it. The plugin calls AwaitPod after JoinEndpoint and fails if that fails,
// so that the kubelet retries.
type PodAddresses struct {
	Namespace string       `form:"namespace"` // K8S_POD_NAMESPACE of CNI_ARGS
	Name      string       `form:"name"`      // K8S_POD_NAME
	UID       string       `form:"uid"`       // K8S_POD_UID; it may be empty
	Addresses []netip.Addr `form:"address"`
}

// Complete checks the request.
func (q *PodAddresses) Complete() error {
	if q.Namespace == "" || q.Name == "" || len(q.Addresses) == 0 {
		return Invalid("error: a pod has a namespace, a name and addresses")
	}
	for i, a := range q.Addresses {
		q.Addresses[i] = a.Unmap()
	}
	return nil
}

// Labels that identify a container's pod, as set by Kubernetes' runtimes.
const (
	LabelPodNamespace = "io.kubernetes.pod.namespace"
	LabelPodName      = "io.kubernetes.pod.name"
	LabelPodUID       = "io.kubernetes.pod.uid"
)

// PodOf returns the pod of a container with these labels and addresses, and reports whether the labels name one.
func PodOf(labels map[string]string, addresses []netip.Prefix) (pod PodAddresses, is bool) {
	pod = PodAddresses{Namespace: labels[LabelPodNamespace], Name: labels[LabelPodName], UID: labels[LabelPodUID]}
	for _, p := range addresses {
		pod.Addresses = append(pod.Addresses, p.Addr())
	}
	return pod, pod.Namespace != "" && pod.Name != ""
}

// PodPolicyStatus is the state of Kubernetes network policies on this host.
type PodPolicyStatus struct {
	Server  string
	Away    string // why the API server cannot be watched; the current rules stay in force
	Waiting bool   // the cluster has not answered since the daemon started
	Fault   string // why the rules are not installed in the kernel
	Rules   []PodPolicyRule
}

// PodPolicyRule is a rule for pods on this host.
type PodPolicyRule struct {
	Direction string // ingress or egress
	Denies    bool   // denies all traffic that no earlier rule allows
	Policies  []string
	PolicyCount
}

// PodVerdict is the verdict of one pod's policies on a connection.
type PodVerdict struct {
	Direction string
	Pod       string
	Allowed   bool
	Policies  []string // the policies that allow it, or else those that select the pod; empty if none does
}

func (v PodVerdict) String() string {
	list := strings.Join(v.Policies, ", ")
	switch {
	case len(v.Policies) == 0:
		return fmt.Sprintf("%s of %s: no network policy selects it", v.Direction, v.Pod)
	case v.Allowed:
		return fmt.Sprintf("%s of %s: allowed by %s", v.Direction, v.Pod, list)
	}
	return fmt.Sprintf("%s of %s: denied, as it is selected by %s, and no rule there allows it", v.Direction, v.Pod, list)
}
