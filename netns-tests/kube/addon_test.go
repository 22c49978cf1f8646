package kube

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"
)

// One command installs the add-on in a cluster, and another removes it.
func TestAddon(t *testing.T) {
	c := cluster(t, Config{Nodes: 2, Proxy: "iptables"})
	c.Nodes[1].disown(t)
	before := c.traces(t)
	c.install(t, "--open") // for the clear kernel path
	pods := c.deploy(t)
	if len(pods) != 2 {
		t.Fatalf("pods %v", pods)
	}
	t.Run("traffic", func(t *testing.T) { c.traffic(t, pods) })
	t.Run("static pod", func(t *testing.T) { c.static(t) })
	t.Run("operators", func(t *testing.T) { c.operators(t) })
	t.Run("update by the kernel path", func(t *testing.T) { c.withoutSecret(t, pods) })
	t.Run("password", func(t *testing.T) { c.encrypt(t, pods) })
	t.Run("update by the daemons' path", func(t *testing.T) {
		c.path(t, "sleeve")
		c.update(t, pods, 200, "rollout", "restart", "daemonset/weave")
	})
	t.Run("heal", func(t *testing.T) { c.heal(t, pods) })
	pods = c.pods(t, "app=web") // one of them was replaced
	t.Run("complaints", func(t *testing.T) { c.complaints(t) })
	t.Run("missing module", func(t *testing.T) { c.module(t) })
	t.Run("without the API server", func(t *testing.T) { c.alone(t, pods) })
	t.Run("reboot", func(t *testing.T) { c.reboot(t, pods) })
	t.Run("delete", func(t *testing.T) {
		c.do(t, "delete", "daemonset/web", "service/web", "service/local", "--wait")
		c.do(t, "delete", "-f", manifest, "--wait")
		eventually(t, func() error { return c.same(t, before) })
	})
}

// traffic checks that pods reach pods, services, nodes and the outside, and can be reached. Source addresses must be those that policies
// expect.
func (c *Cluster) traffic(t *testing.T, pods []pod) {
	one, two := pods[0], pods[1]
	for i, ip := range two.ips {
		if strings.Contains(ip, ":") {
			ip = "[" + ip + "]"
		}
		c.wants(t, one, ip+":8080", one.ips[i])
	}
	if len(one.ips) != 2 {
		t.Errorf("%s has the addresses %v", one.name, one.ips)
	}
	service := c.do(t, "get", "service", "web", "-o", "jsonpath={.spec.clusterIP}")
	answered := map[string]bool{}
	eventually(t, func() error {
		from, by, err := c.asks(one, service)
		if err != nil {
			return err
		}
		answered[by] = true
		if by == two.name && !sameAddress(from, one.ips[0]) {
			t.Fatalf("through a service %s appears as %s, not as %s", one.name, from, one.ips[0])
		}
		if len(answered) < 2 {
			return fmt.Errorf("behind the service is only %v", answered)
		}
		return nil
	})
	// The other node's hostPort leads to its pod, from a pod and from outside.
	c.reaches(t, one, c.Nodes[1].Host.IP+":8081")
	for _, port := range []string{":8081", ":30080"} { // hostPort, and a service that keeps source addresses
		eventually(t, func() error {
			got, err := c.outside("http://" + c.Nodes[1].Host.IP + port + "/cgi-bin/who")
			from, by, _ := strings.Cut(got, " ")
			if err == nil && (by != two.name || !sameAddress(from, apiAddress)) {
				err = fmt.Errorf("port %s: %q, not from %s to %s", port, got, apiAddress, two.name)
			}
			return err
		})
	}
	// A node reaches services and the pods of all nodes.
	for _, host := range []string{one.ips[0] + ":8080", two.ips[0] + ":8080", service} {
		eventually(t, func() error {
			return outcome(c.Nodes[0].Run("timeout", "5", "busybox", "wget", "-qO-", "http://"+host+"/cgi-bin/who"))
		})
	}
	// Pods reach the outside with their node's address.
	if _, err := c.kubectl("exec", one.name, "--", "ping", "-c1", "-W5", apiAddress); err != nil {
		t.Error(err)
	}
}

// outside fetches a page from the underlay, outside the cluster.
func (c *Cluster) outside(url string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	r := c.Lab.Under.Run(ctx, nil, "", "timeout", "5", "busybox", "wget", "-qO-", url)
	return strings.TrimSpace(r.Stdout), outcome(r)
}

// operators checks each node's metrics, `weave status` and `weave check`.
func (c *Cluster) operators(t *testing.T) {
	for _, n := range c.Nodes {
		if text, err := c.outside("http://" + n.Host.IP + ":6782/metrics"); err != nil || !strings.Contains(text, "\nweave_connections") {
			t.Errorf("metrics of %s: %v\n%s", n.Name, err, text)
		}
		if text, err := c.outside("http://" + n.Host.IP + ":6782/health"); text != "ok" {
			t.Errorf("health of %s: %v\n%s", n.Name, err, text)
		}
		if text, err := c.outside("http://" + n.Host.IP + ":6782/status/dns"); err == nil {
			t.Errorf("another machine reads the names of %s:\n%s", n.Name, text)
		}
	}
	for command, want := range map[string]string{"status": "Service: router", "check": "ok  "} {
		if out, err := c.weave(command); err != nil || !strings.Contains(out, want) {
			t.Errorf("weave %s: %v\n%s", command, err, out)
		}
	}
}

// reaches waits until a pod gets an answer.
func (c *Cluster) reaches(t *testing.T, p pod, host string) {
	t.Helper()
	eventually(t, func() error {
		_, _, err := c.asks(p, host)
		return err
	})
}

// same returns an error if the nodes' traces differ from before.
func (c *Cluster) same(t *testing.T, before string) error {
	t.Helper()
	if now := c.traces(t); now != before {
		return fmt.Errorf("nodes have\n%s\nand had\n%s", now, before)
	}
	return nil
}

// traces lists what the add-on could leave behind on the nodes: interfaces, rules and files.
func (c *Cluster) traces(t *testing.T) string {
	t.Helper()
	var all strings.Builder
	for _, n := range c.Nodes {
		r := n.Run("sh", "-c", `ip -o link | cut -d: -f2 | cut -d@ -f1 | sort; nft list tables | grep -i weave; iptables-save | grep -i weave; ip route
			find /etc/cni /opt /run/netns /var/lib/cni/weave /var/lib/weave /run/weave 2>/dev/null | sort; true`)
		if err := outcome(r); err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&all, "%s:\n%s", n.Name, r.Stdout)
	}
	return all.String()
}

// An update closes an open cluster. The addresses of a deleted node go to the other nodes. The node may return with another IP address.
func TestNodeLeaves(t *testing.T) {
	c := cluster(t, Config{Nodes: 2, Proxy: "nftables"})
	c.install(t, "--open")
	pods := c.deploy(t)
	c.update(t, pods, 200, "apply", "-f", manifest)
	c.password(t, "")
	c.traffic(t, pods)
	c.leave(t)
	c.comeBack(t)
}

// Without podCIDRs the nodes divide the range anew after a reinstallation, so any node may own an address of an old pod.
func TestReinstall(t *testing.T) {
	c := cluster(t, Config{Nodes: 2, Proxy: "iptables"})
	c.install(t)
	first := c.password(t, "")
	c.run(t, "old")
	c.reinstall(t)
	c.password(t, first)
}
