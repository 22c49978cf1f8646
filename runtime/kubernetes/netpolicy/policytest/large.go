package policytest

import (
	"fmt"

	"weave.example/weave/runtime/kubernetes"
)

// A large cluster: 5,000 pods in 100 namespaces on 50 nodes, and ten policies in each namespace.
const (
	LargeNamespaces = 100
	podsInEach      = 50
	policiesInEach  = 10
	manyNodes       = 50
)

// LargePod returns a pod of the large cluster.
func LargePod(space, i int) *kubernetes.Pod {
	n := space*podsInEach + i
	return &kubernetes.Pod{
		Meta: kubernetes.Meta{
			Namespace: fmt.Sprint("team", space), Name: fmt.Sprint("pod", i),
			Labels: map[string]string{"app": fmt.Sprint("app", i%policiesInEach), "pod-template-hash": fmt.Sprint(n), "tier": []string{"front", "back"}[i%2]},
		},
		Spec:   kubernetes.PodSpec{NodeName: fmt.Sprint("node", n%manyNodes), Containers: []kubernetes.Container{{Ports: []kubernetes.ContainerPort{{Name: "http", ContainerPort: 8080}}}}},
		Status: kubernetes.PodStatus{PodIPs: []kubernetes.PodIP{{IP: fmt.Sprintf("10.32.%d.%d", n/200, n%200+1)}, {IP: fmt.Sprintf("fd00:32::%x", n+1)}}},
	}
}

// LargePolicy returns a policy of the large cluster that allows port.
func LargePolicy(space, i, port int) *kubernetes.NetworkPolicy {
	app := func(n int) *kubernetes.Selector {
		return &kubernetes.Selector{MatchLabels: map[string]string{"app": fmt.Sprint("app", n%policiesInEach)}}
	}
	return &kubernetes.NetworkPolicy{
		Meta: kubernetes.Meta{Namespace: fmt.Sprint("team", space), Name: fmt.Sprint("policy", i)},
		Spec: kubernetes.NetworkPolicySpec{
			PodSelector: *app(i), PolicyTypes: []string{"Ingress", "Egress"},
			Ingress: []kubernetes.IngressRule{
				{From: []kubernetes.PolicyPeer{{PodSelector: app(i + 1)}}, Ports: []kubernetes.PolicyPort{{Port: &kubernetes.PortName{Number: uint16(port)}}}},
				{From: []kubernetes.PolicyPeer{{NamespaceSelector: &kubernetes.Selector{MatchLabels: map[string]string{"name": fmt.Sprint("team", (space+i)%LargeNamespaces)}}}}},
			},
			Egress: []kubernetes.EgressRule{
				{To: []kubernetes.PolicyPeer{{PodSelector: app(i + 2)}}, Ports: []kubernetes.PolicyPort{{Port: &kubernetes.PortName{Name: "http"}}}},
				{To: []kubernetes.PolicyPeer{{IPBlock: &kubernetes.IPBlock{CIDR: "0.0.0.0/0", Except: []string{"10.0.0.0/8"}}}}},
			},
		},
	}
}

// Large returns all objects of the large cluster. If node is not empty, all pods run on it.
func Large(node string) (pods []*kubernetes.Pod, spaces []*kubernetes.Namespace, policies []*kubernetes.NetworkPolicy) {
	for space := range LargeNamespaces {
		name := fmt.Sprint("team", space)
		spaces = append(spaces, &kubernetes.Namespace{Meta: kubernetes.Meta{Name: name, Labels: map[string]string{"name": name}}})
		for i := range podsInEach {
			p := LargePod(space, i)
			if node != "" {
				p.Spec.NodeName = node
			}
			pods = append(pods, p)
		}
		for i := range policiesInEach {
			policies = append(policies, LargePolicy(space, i, 80))
		}
	}
	return pods, spaces, policies
}
