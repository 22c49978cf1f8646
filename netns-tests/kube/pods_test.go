package kube

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"
)

// server is an HTTP server that replies with the client's address and its own host name.
const server = `mkdir -p /www/cgi-bin; printf '#!/bin/sh\necho; echo $REMOTE_ADDR $(hostname)\n' >/www/cgi-bin/who; chmod +x /www/cgi-bin/who; exec httpd -f -p 8080 -h /www`

// workload runs a server with a hostPort on every node.
const workload = `
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 0
      tolerations: [{operator: Exists}]
      containers:
        - name: web
          image: ` + ImageName + `
          imagePullPolicy: Never
          command: [sh, -c, "` + "%s" + `"]
          ports: [{containerPort: 8080, hostPort: 8081}]
          readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: v1
kind: Service
metadata: {name: local}
spec:
  type: NodePort
  externalTrafficPolicy: Local
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080, nodePort: 30080}]
`

// pod is a pod of the workload.
type pod struct {
	name, node string
	ips        []string // of both families
}

// deploy starts the workload and lists its pods in the order of the nodes.
func (c *Cluster) deploy(t *testing.T) []pod {
	t.Helper()
	c.apply(t, fmt.Sprintf(workload, strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(server)))
	c.do(t, "rollout", "status", "daemonset/web", "--timeout=100s")
	return c.pods(t, "app=web")
}

// run starts a server with the label app=name on each node, and lists them in the order of the nodes.
func (c *Cluster) run(t *testing.T, name string) []pod {
	t.Helper()
	var items []any
	for _, n := range c.Nodes {
		items = append(items, object{"apiVersion": "v1", "kind": "Pod", "metadata": object{"name": name + "-" + n.Name, "labels": object{"app": name}}, "spec": object{
			"nodeName": n.Name, "terminationGracePeriodSeconds": 0,
			"containers": []object{{"name": name, "image": ImageName, "imagePullPolicy": "Never", "command": []string{"sh", "-c", server}}},
		}})
	}
	must(t, c.applyAll("apply", items))
	c.do(t, "wait", "--for=condition=Ready", "--timeout=100s", "pod", "-l", "app="+name)
	return c.pods(t, "app="+name)
}

func (c *Cluster) pods(t *testing.T, label string) []pod {
	t.Helper()
	var out []pod
	text := c.do(t, "get", "pods", "-l", label, "--sort-by=.spec.nodeName", "-o",
		`jsonpath={range .items[*]}{.metadata.name} {.spec.nodeName} {range .status.podIPs[*]}{.ip},{end}{"\n"}{end}`)
	for line := range strings.Lines(text) {
		if f := strings.Fields(line); len(f) == 3 {
			out = append(out, pod{f[0], f[1], strings.Split(strings.Trim(f[2], ","), ",")})
		}
	}
	return out
}

// static checks that a static pod, which kubelet reads from a file, also gets a network.
func (c *Cluster) static(t *testing.T) {
	const file = "/var/lib/kubelet/static/still.yaml"
	spec := "apiVersion: v1\nkind: Pod\nmetadata: {name: still}\nspec: {terminationGracePeriodSeconds: 0, containers: [{name: still, image: " + ImageName +
		", imagePullPolicy: Never, command: [sleep, '1000000']}]}\n"
	must(t, outcome(c.Nodes[0].RunEnv(nil, spec, "sh", "-c", "cat >"+file)))
	eventually(t, func() error {
		state, err := c.kubectl("get", "pod", "still-"+c.Nodes[0].Name, "-o", "jsonpath={.status.phase} {.status.podIP}")
		if err == nil && !strings.HasPrefix(state, "Running 10.") {
			err = fmt.Errorf("it is %s", state)
		}
		return err
	})
	must(t, outcome(c.Nodes[0].Run("rm", file)))
}

// asks fetches the server's page from within a pod. It returns the client address that the server saw, and the server's name.
func (c *Cluster) asks(p pod, host string) (from, by string, err error) {
	out, err := c.kubectl("exec", p.name, "--", "timeout", "5", "wget", "-qO-", "http://"+host+"/cgi-bin/who")
	from, by, _ = strings.Cut(out, " ")
	return from, by, err
}

// wants retries asks until the server sees the client address from.
func (c *Cluster) wants(t *testing.T, p pod, host, from string) {
	t.Helper()
	began := time.Now()
	eventually(t, func() error {
		got, by, err := c.asks(p, host)
		if err == nil && !sameAddress(got, from) {
			err = fmt.Errorf("%s sees requests of %s for %s from %s, not from %s", by, p.name, host, got, from)
		}
		return err
	})
	if took := time.Since(began); took > 10*time.Second {
		t.Logf("%s reaches %s only after %v", p.name, host, took)
	}
}

func sameAddress(a, b string) bool {
	x, err := netip.ParseAddr(strings.Trim(a, "[]"))
	y, err2 := netip.ParseAddr(b)
	return err == nil && err2 == nil && x.Unmap() == y.Unmap()
}
