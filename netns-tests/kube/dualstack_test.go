package kube

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// The cluster is dual-stack, has policies, and a kube-proxy that masquerades sources outside the pod ranges.
// The second node's directories do not belong to root.
func TestDualStack(t *testing.T) {
	c := cluster(t, Config{Nodes: 2, Proxy: "nftables", PodRange: "10.244.0.0/16", PodRange6: "fd00:10:244::/56"})
	old := c.leftOver(t, "10.244.0.1") // the first that would be allocated
	c.Nodes[1].disown(t)
	c.install(t)
	friends, web := c.run(t, "friend"), c.run(t, "web")
	t.Run("no address twice", func(t *testing.T) { c.distinct(t, slices.Concat([]pod{old}, friends, web)) })
	t.Run("podCIDRs", func(t *testing.T) { c.inPodCIDRs(t, append(friends, web...)) })
	t.Run("policy", func(t *testing.T) { c.friendsOnly(t, friends, web) })
	t.Run("three tiers", c.shop)
	t.Run("refused by the API server", c.refused)
	t.Run("directories keep their owner", c.Nodes[1].disowned)
}

// nodeDirs lists the directories of a node that the add-on mounts.
const nodeDirs = "/opt/cni/bin /etc/cni/net.d /var/lib/cni /run/netns"

// disown gives the node's directories to another user, as Kubespray does with those of CNI. Their mode admits no other user.
func (n *Node) disown(t *testing.T) {
	t.Helper()
	must(t, outcome(n.Run("sh", "-ec", "mkdir -p $0; chown -R 990:990 $0; chmod 700 $0", nodeDirs)))
}

// disowned checks that the directories still have the owner and the mode that disown set.
func (n *Node) disowned(t *testing.T) {
	for dir := range strings.FieldsSeq(nodeDirs) {
		if r := n.Run("stat", "-c", "%u:%g %a", dir); r.Stdout != "990:990 700\n" {
			t.Errorf("want the owner 990:990 and the mode 700: %v", r)
		}
	}
}

// leftOver registers a pod that holds ip, as if it had outlived an earlier installation. No node runs it; TestReinstall uses real pods.
func (c *Cluster) leftOver(t *testing.T, ip string) pod {
	old := object{"apiVersion": "v1", "kind": "Pod", "metadata": object{"name": "old"}, "spec": object{
		"schedulerName": "none", "containers": []object{{"name": "old", "image": ImageName}},
	}}
	eventually(t, func() error { return c.applyAll("apply", []any{old}) }) // a new cluster has no service account for a moment
	c.do(t, "patch", "pod", "old", "--subresource=status", "-p", `{"status": {"podIP": "`+ip+`", "podIPs": [{"ip": "`+ip+`"}]}}`)
	return pod{name: "old", ips: []string{ip}}
}

// inPodCIDRs checks that each pod has one address of each of its node's ranges.
func (c *Cluster) inPodCIDRs(t *testing.T, pods []pod) {
	for _, p := range pods {
		parts := strings.Fields(c.do(t, "get", "node", p.node, "-o", "jsonpath={.spec.podCIDRs[*]}"))
		ok := len(parts) == len(p.ips)
		for i := 0; ok && i < len(parts); i++ {
			ok = netip.MustParsePrefix(parts[i]).Contains(netip.MustParseAddr(p.ips[i]))
		}
		if !ok {
			t.Errorf("%s has %v, its node %v", p.name, p.ips, parts)
		}
	}
}

// friendsOnly defines a service for the second node's web pod, and a policy that lets only friends reach that pod.
const friendsOnly = `
apiVersion: v1
kind: Service
metadata: {name: served}
spec:
  ipFamilyPolicy: RequireDualStack
  selector: {served: "yes"}
  ports: [{port: 8080}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: friends}
spec:
  podSelector: {matchLabels: {served: "yes"}}
  ingress: [{from: [{podSelector: {matchLabels: {app: friend}}}]}]
`

// friendsOnly checks that a policy holds for IPv4 and IPv6, directly and through a service. The server must see its clients' own addresses.
func (c *Cluster) friendsOnly(t *testing.T, friends, web []pod) {
	stranger, served := web[0], web[1]
	c.do(t, "label", "pod", served.name, "served=yes")
	c.apply(t, friendsOnly)
	service := strings.Fields(c.do(t, "get", "service", "served", "-o", "jsonpath={.spec.clusterIPs[*]}"))
	var script strings.Builder
	var hosts []string
	for family := range service {
		for _, ip := range []string{served.ips[family], service[family]} {
			host := net.JoinHostPort(ip, "8080")
			for _, friend := range friends {
				c.wants(t, friend, host, friend.ips[family])
			}
			hosts = append(hosts, host)
			fmt.Fprintf(&script, "timeout %d wget -qO- http://%s/cgi-bin/who 2>/dev/null &\n", probeLimit, host)
		}
	}
	eventually(t, func() error {
		out, err := c.kubectl("exec", stranger.name, "--", "sh", "-c", script.String()+"wait")
		if err == nil && out != "" {
			err = fmt.Errorf("%s is answered: %s", stranger.name, out)
		}
		return err
	})
	c.do(t, "delete", "networkpolicy", "friends")
	for _, host := range hosts {
		c.reaches(t, stranger, host)
	}
}
