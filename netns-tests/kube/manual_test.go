package kube

import (
	"net/netip"
	"os"
	"strings"
	"testing"
)

// The sh blocks of docs/kubernetes.md install weave, run an application with a policy, and remove both.
func TestManual(t *testing.T) {
	text, err := os.ReadFile("../../docs/kubernetes.md")
	must(t, err)
	c := cluster(t, Config{Nodes: 2, Proxy: "nftables", PodRange: "10.244.0.0/16"})
	before := c.traces(t)
	typed := 0
	for i, part := range strings.Split(string(text), "\n```") {
		lines, isShell := strings.CutPrefix(part, "sh\n")
		if i%2 == 0 || !isShell {
			continue
		}
		if strings.Contains(lines, "make image") { // the nodes already have the image
			continue
		}
		if strings.Contains(lines, "describe pod") { // troubleshooting commands
			continue
		}
		typed++
		r := c.Script("../..", lines)
		t.Logf("%s\n%s%s", lines, r.Stdout, r.Stderr)
		if err := outcome(r); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(lines, "kubectl run client") {
			for _, p := range c.pods(t, "app=web") {
				part := c.do(t, "get", "node", p.node, "-o", "jsonpath={.spec.podCIDR}")
				if !netip.MustParsePrefix(part).Contains(netip.MustParseAddr(p.ips[0])) {
					t.Errorf("%s has %v, which is not of its node's range %s", p.name, p.ips, part)
				}
			}
		}
	}
	if typed < 4 {
		t.Errorf("the manual has only %d commands", typed)
	}
	eventually(t, func() error { return c.same(t, before) })
}
