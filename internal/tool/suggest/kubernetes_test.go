package suggest

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"weave.example/weave/internal/api"
)

func TestNetworkPolicies(t *testing.T) {
	addr := netip.MustParseAddr
	cluster := api.Cluster{Subnets: []netip.Prefix{netip.MustParsePrefix("10.32.0.0/12")}}
	pod := func(namespace, name, selector string) api.FlowEnd {
		cluster.Workloads = append(cluster.Workloads, api.Workload{Namespace: namespace, Name: name, Kind: "Deployment", Pods: []string{name + "-1"}, Selector: selector})
		return api.FlowEnd{Kind: api.EndContainer, Name: name + "-1." + namespace, Service: name, Peer: "one"}
	}
	outside := func(a string) api.FlowEnd { return api.FlowEnd{Kind: api.EndAddress, Address: addr(a), Service: a} }
	web, db, dns, bare, idle := pod("shop", "web", "WEB"), pod("data", "db", "DB"), pod("kube-system", "dns", "DNS"), pod("shop", "bare", ""), pod("shop", "idle", "IDLE")
	near, far := api.FlowEnd{Kind: api.EndHost, Peer: "one", Address: addr("10.32.0.1")}, api.FlowEnd{Kind: api.EndHost, Peer: "two", Address: addr("10.40.0.1")}
	https := map[string]uint16{"tcp/443": 6443}
	cluster.Services = []api.ClusterService{
		{Namespace: "shop", Name: "web", Published: true, Backends: []api.Backend{{Pod: "web-1", Ports: map[string]uint16{"tcp/80": 8080}}}},
		{Backends: []api.Backend{{Address: addr("192.0.2.1"), Ports: https}, {Address: addr("192.0.2.2"), Ports: https}}},
		{Addresses: []netip.Addr{addr("10.96.0.9")}},
	}
	tcp := func(from, to api.FlowEnd, port uint16) api.SeenFlow {
		return api.SeenFlow{From: from, To: to, Proto: "tcp", Port: port}
	}
	probes := []api.SeenFlow{tcp(near, idle, 80), tcp(near, db, 81), tcp(near, web, 81)}
	if text, _ := NetworkPolicies(probes, nil, cluster, []string{"comment"}); text != "" {
		t.Errorf("the kubelet's probes lead to\n%s", text)
	}
	text, warnings := NetworkPolicies(append(probes,
		tcp(web, db, 5432), tcp(web, db, 5432), tcp(near, web, 8080), tcp(far, db, 9187), tcp(web, dns, 53), tcp(web, outside("192.0.2.1"), 6443),
		tcp(bare, db, 5432), tcp(outside("10.32.0.77"), db, 5432), tcp(web, outside("10.96.0.9"), 80),
		api.SeenFlow{From: web, To: outside("2001:db8::53"), Proto: "udp", Port: 53},
		api.SeenFlow{From: web, To: db, Proto: "icmp"},
		api.SeenFlow{From: web, To: db, Proto: "tcp", Port: 22, Verdict: api.FlowDenied},
	), []api.KnownEnd{{FlowEnd: near}, {FlowEnd: far}}, cluster, nil)
	const want = `# These get no policy, and cannot reach those that do: Deployment shop/bare, Deployment shop/idle.
# Warning: 10.32.0.77 -> db tcp/5432 is left out, because 10.32.0.77 is no known pod, and the next one at its address would get its rights
# Warning: bare -> db tcp/5432 is left out, because Deployment shop/bare has no lasting label; give its pods one
# Warning: tcp/8080 of Deployment shop/web is open to all, because the Service shop/web publishes it
# Warning: web -> 10.96.0.9 tcp/80 is left out, because it is not known to have reached an endpoint of that Service
# Warning: web -> db icmp is left out, because a NetworkPolicy names only ports of TCP, UDP and SCTP
# Warning: web -> db tcp/22 is left out, because a policy in force denies it
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: weave-deployment-web
  namespace: "shop"
spec:
  podSelector: WEB
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{protocol: TCP, port: 8080}]
  egress:
    - ports: [{protocol: TCP, port: 53}, {protocol: UDP, port: 53}]
      to: # DNS
        - namespaceSelector: {"matchLabels":{"kubernetes.io/metadata.name":"kube-system"}}
    - ports: [{protocol: TCP, port: 5432}]
      to: # Deployment data/db
        - podSelector: DB
          namespaceSelector: {"matchLabels":{"kubernetes.io/metadata.name":"data"}}
    - ports: [{protocol: TCP, port: 6443}]
      to: # outside the pods' network
        - ipBlock: {cidr: "192.0.2.1/32"}
        - ipBlock: {cidr: "192.0.2.2/32"}
    - ports: [{protocol: TCP, port: 53}, {protocol: UDP, port: 53}]
      to: # outside the pods' network
        - ipBlock: {cidr: "2001:db8::53/128"}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: weave-deployment-db
  namespace: "data"
spec:
  podSelector: DB
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{protocol: TCP, port: 5432}]
      from: # Deployment shop/web
        - podSelector: WEB
          namespaceSelector: {"matchLabels":{"kubernetes.io/metadata.name":"shop"}}
    - ports: [{protocol: TCP, port: 9187}]
      from: # the nodes; add later ones
        - ipBlock: {cidr: "10.32.0.1/32"}
        - ipBlock: {cidr: "10.40.0.1/32"}
  egress:
    - ports: [{protocol: TCP, port: 53}, {protocol: UDP, port: 53}]
      to: # DNS
        - namespaceSelector: {"matchLabels":{"kubernetes.io/metadata.name":"kube-system"}}
`
	if diff := cmp.Diff(want, text); diff != "" || len(warnings) != strings.Count(want, "Warning") {
		t.Errorf("%s\nwarnings: %q", diff, warnings)
	}
}
