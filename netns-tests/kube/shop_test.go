package kube

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// shopServices has the namespaces and Services of an application in three tiers: front, api and db.
const shopServices = `
---
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: data}}
---
apiVersion: v1
kind: Service
metadata: {name: front, namespace: shop}
spec: {type: NodePort, selector: {app: front}, ports: [{port: 80, targetPort: 8080, nodePort: 30081}]}
---
apiVersion: v1
kind: Service
metadata: {name: api, namespace: shop}
spec: {ipFamilyPolicy: RequireDualStack, clusterIP: 10.96.0.21, clusterIPs: [10.96.0.21, "fd00:10:96::21"], selector: {app: api}, ports: [{port: 80, targetPort: http}]}
---
apiVersion: v1
kind: Service
metadata: {name: empty, namespace: shop}
spec: {clusterIP: 10.96.0.23, selector: {app: none}, ports: [{port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: unproxied, namespace: shop, labels: {service.kubernetes.io/service-proxy-name: none}}
spec: {selector: {app: api}, ports: [{port: 8080}]}
---
apiVersion: v1
kind: Service
metadata: {name: db, namespace: data}
spec: {clusterIP: 10.96.0.22, selector: {app: db}, ports: [{port: 5432, targetPort: 8080}]}
---
apiVersion: v1
kind: Service
metadata: {name: each, namespace: data}
spec: {clusterIP: None, selector: {app: db}}
---
apiVersion: v1
kind: Service
metadata: {name: kube-dns, namespace: kube-system}
spec: {clusterIP: 10.96.0.10, selector: {app: dns}, ports: [{port: 53, protocol: UDP}]}
`

// tier returns a workload whose pods answer with the output of a command. Without a node, the scheduler places them.
func tier(kind, namespace, name, release, node, command string) object {
	serve := `mkdir -p /www/cgi-bin; printf '#!/bin/sh\necho; %s\n' "$0" >/www/cgi-bin/q; chmod +x /www/cgi-bin/q; exec httpd -f -p 8080 -h /www`
	spec := object{"selector": object{"matchLabels": object{"app": name}}, "template": object{
		"metadata": object{"labels": object{"app": name, "release": release}},
		"spec": object{"nodeName": node, "terminationGracePeriodSeconds": 0, "containers": []object{{
			"name": name, "image": ImageName, "imagePullPolicy": "Never", "command": []string{"sh", "-c", serve, command},
			"ports": []object{{"name": "http", "containerPort": 8080}}, "readinessProbe": object{"tcpSocket": object{"port": 8080}, "periodSeconds": 1},
		}}},
	}}
	if kind == "StatefulSet" {
		spec["serviceName"] = "each"
	}
	return object{"apiVersion": "apps/v1", "kind": kind, "metadata": object{"name": name, "namespace": namespace}, "spec": spec}
}

const (
	askAPI = "timeout 3 wget -qO- http://10.96.0.21/cgi-bin/q"
	askDB  = "timeout 3 wget -qO- http://10.96.0.22:5432/cgi-bin/q"

	dialAPIServer = "nc -w 3 " + apiService + " 443 -e true"
)

// release rolls out all tiers, with the front and the database on one node, and waits until they answer a client outside the cluster.
func (c *Cluster) release(t *testing.T, name string, n *Node) {
	t.Helper()
	must(t, c.applyAll("apply", []any{
		tier("Deployment", "shop", "front", name, n.Name, askAPI),
		tier("DaemonSet", "shop", "api", name, "", askDB),
		tier("StatefulSet", "data", "db", name, n.Name, "echo "+name),
		tier("Deployment", "kube-system", "dns", "only", "", ""),
	}))
	c.do(t, "-n", "shop", "rollout", "status", "--timeout=100s", "deployment/front", "daemonset/api")
	for _, n := range c.Nodes {
		eventually(t, func() error { return c.buys(n, name) })
	}
}

// buys sends a request through all tiers by a node's port.
func (c *Cluster) buys(n *Node, release string) error {
	got, err := c.outside("http://" + n.Host.IP + ":30081/cgi-bin/q")
	if err == nil && got != release {
		err = fmt.Errorf("the shop answers %q at %s, want %q", got, n.Name, release)
	}
	return err
}

// lacks returns an error if a text does not match all patterns.
func lacks(text string, patterns ...string) error {
	for _, p := range patterns {
		if !regexp.MustCompile("(?m)" + p).MatchString(text) {
			return fmt.Errorf("no %q in\n%s", p, text)
		}
	}
	return nil
}

// traced waits until the output of a trace matches some patterns.
func (c *Cluster) traced(t *testing.T, args string, patterns ...string) {
	t.Helper()
	eventually(t, func() error {
		out, err := c.Nodes[0].weave("trace " + args)
		return lacks(fmt.Sprintln(out, err), patterns...)
	})
}

// shop follows an operator who examines an application, applies the suggested policies, and rolls out its next release.
func (c *Cluster) shop(t *testing.T) {
	c.apply(t, shopServices)
	c.release(t, "one", c.Nodes[0])
	c.traced(t, "shop/front kube-dns.kube-system udp/53", "not-listening") // it has an endpoint, which only stands in for a name server
	suggested := c.watchShop(t)
	t.Log(suggested)
	for _, to := range []string{"10.96.0.21", "fd00:10:96::21", "api", "api.shop.svc.cluster.local"} {
		c.traced(t, "shop/front "+to+" 80", `:80 leads to \S+:8080`, ":80 was answered", "tcp/80 from shop/front arrives at all 2 replicas")
	}
	c.traced(t, "shop/front db-0.each.data 8080", "arrives at db-0.data")
	c.traced(t, "shop/front db.data 5432", "arrives at db-0.data")
	c.traced(t, "shop/front db.data 8080", "no-service-port", "its ports: tcp/5432")
	c.traced(t, "shop/front db.data", "does not forward ping")
	c.traced(t, "shop/front db.shop.svc 5432", "unknown-name", "kubectl get")
	c.traced(t, "shop/front empty 80", "no-endpoints")
	c.traced(t, "shop/front unproxied 8080", "service-proxy")
	c.traced(t, "shop/front kubernetes.default 443", "leads to "+apiAddress+":6443", `\[outside`)

	c.apply(t, suggested)
	c.traced(t, "shop/front api 80", "allowed by shop/weave-deployment-front; .* allowed by shop/weave-daemonset-api", "arrives at all")
	must(t, c.buys(c.Nodes[0], "one"), c.buys(c.Nodes[1], "one"))
	c.release(t, "two", c.Nodes[1]) // with other labels, addresses and nodes
	c.do(t, "-n", "shop", "exec", "deployment/front", "--", "sh", "-c", dialAPIServer+" && ! "+askDB)
	c.traced(t, "shop/front db.data 5432", `selected by shop/weave-deployment-front.*\[policy`)
	denied, err := c.Nodes[0].weave("flows --denied shop/front")
	must(t, err, lacks(denied, `^shop/front +data/db +tcp/8080 .* denied +egress of shop/front:`))

	c.do(t, "-n", "shop", "patch", "networkpolicy", "weave-deployment-front", "--type=json", "-p", `[{"op": "remove", "path": "/spec/egress/0"}]`) // DNS
	c.traced(t, "shop/front api 80", "lookup-failed")
}

// watchShop uses the application, checks its flows, and returns the suggested policies.
func (c *Cluster) watchShop(t *testing.T) (suggested string) {
	// The pod repeats these calls by itself. On a busy machine, one kubectl can outlast the watch.
	const calls = "timeout 1 nslookup api 10.96.0.10; nc -w 1 10.96.0.23 80 -e true; " + dialAPIServer
	c.do(t, "-n", "shop", "exec", "deployment/front", "--", "sh", "-c", "until [ -e /enough ]; do "+calls+"; sleep 0.5; done >/dev/null 2>&1 &")
	var table, list string
	done := make(chan error, 3)
	for command, into := range map[string]*string{"policy suggest --for 8s": &suggested, "flows --for 8s shop": &table, "flows --for 8s --json shop": &list} {
		go func() {
			var err error
			*into, err = c.Nodes[0].weave(command)
			done <- err
		}()
	}
	eventually(t, func() error {
		must(t, c.buys(c.Nodes[0], "one"))
		if len(done) < cap(done) {
			return errors.New("the watch has not ended")
		}
		return nil
	})
	c.do(t, "-n", "shop", "exec", "deployment/front", "--", "touch", "/enough")
	must(t, <-done, <-done, <-done)
	t.Log(table)
	rows := []string{
		`shop/front +shop/api +tcp/8080`, `shop/api +data/db +tcp/8080`, `shop/front +` + apiAddress + ` +tcp/6443`,
		`shop/front +empty.shop.svc +tcp/80`, `shop/front +kube-system/dns +udp/53`,
	}
	for _, row := range rows {
		must(t, lacks(table, "^"+row+` +weave +[1-9]`))
	}
	if n := strings.Count(table, "\nshop/"); n != len(rows) || strings.Contains(table, "\n"+apiAddress) {
		t.Errorf("some traffic is listed twice:\n%s", table)
	}
	var flows []struct {
		From, To struct{ Workload, Host string }
		Count    int
	}
	must(t, json.Unmarshal([]byte(list), &flows))
	within := 0
	for _, f := range flows {
		if f.From.Workload != "" && f.To.Workload != "" && f.From.Host == f.To.Host {
			within += f.Count
		}
	}
	if within == 0 {
		t.Errorf("connections through a Service to a pod on the same node are not counted:\n%s", list)
	}
	return suggested
}
