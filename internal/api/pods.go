package api

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"text/tabwriter"
)

// Pods enforces a cluster's network policies on its pods. Without a cluster, AwaitPod returns at once.
type Pods interface {
	// AwaitPod returns once the policies for a pod with these addresses are in force.
	AwaitPod(ctx context.Context, pod PodAddresses) error
}

// PodAddresses is a pod and the addresses that a CNI plugin gave it. The plugin calls AwaitPod after JoinEndpoint and fails if that fails,
// so that the kubelet retries.
type PodAddresses struct {
	Namespace, Name, UID string // K8S_POD_NAMESPACE, K8S_POD_NAME and K8S_POD_UID of CNI_ARGS; the last may be empty
	Addresses            []netip.Addr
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

// renderPods returns the Kubernetes part of `weave policy status`.
func renderPods(s *PodPolicyStatus) string {
	if s == nil {
		return ""
	}
	var b strings.Builder
	fmt.Fprintf(&b, "\nnetwork policies of Kubernetes at %s\n", s.Server)
	switch {
	case s.Fault != "":
		fmt.Fprintf(&b, "not enforced on this host: %s\n", s.Fault)
	case s.Away != "":
		fmt.Fprintf(&b, "the last state holds: %s\n", s.Away)
	case s.Waiting:
		b.WriteString("waiting for the API server; what was in force stays\n")
	}
	if len(s.Rules) == 0 {
		b.WriteString("no pod of this host is selected by one\n")
		return b.String()
	}
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprint(w, "DIRECTION\tRULE\tPACKETS\tBYTES\tPOLICIES\n")
	for _, r := range s.Rules {
		fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%s\n", r.Direction, r.Text, r.Packets, r.Bytes, strings.Join(r.Policies, ","))
	}
	_ = w.Flush() // to memory
	return b.String()
}

func (s *Server) addPodRoutes(mux router) {
	mux.Handle("POST /pod", func(r *http.Request) (response, error) {
		pod := PodAddresses{Namespace: r.Form.Get("namespace"), Name: r.Form.Get("name"), UID: r.Form.Get("uid")}
		for _, text := range r.Form["address"] {
			a, err := netip.ParseAddr(text)
			if err != nil {
				return response{}, BadRequest("error: invalid address of a pod: " + err.Error())
			}
			pod.Addresses = append(pod.Addresses, a.Unmap())
		}
		if pod.Namespace == "" || pod.Name == "" || len(pod.Addresses) == 0 {
			return response{}, BadRequest("error: a pod has a namespace, a name and addresses")
		}
		return noContent, s.backends.Pods.AwaitPod(r.Context(), pod)
	})
}

// AwaitPod returns once the policies of a new pod are in force.
func (c *Client) AwaitPod(ctx context.Context, pod PodAddresses) error {
	form := url.Values{"namespace": {pod.Namespace}, "name": {pod.Name}, "uid": {pod.UID}, "address": Texts(pod.Addresses)}
	return errorOf(c.post(ctx, "/pod", form))
}
