package kube

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/netns-tests/lab"
	"weave.example/weave/runtime/kubernetes/netpolicy/policytest"
)

// probeLimit is the timeout for a connection that should be allowed.
const probeLimit = 2 // seconds

// pageLimit is the timeout for the page once a connection is open. The server forks for each one.
const pageLimit = 10 * time.Second

// The cases of package policytest hold for real pods. Cases with ipBlock are skipped, because the pods' addresses are not known in advance.
func TestNetworkPolicies(t *testing.T) {
	c := cluster(t, Config{Nodes: 2, Proxy: "iptables"})
	c.install(t)
	all := c.places(t)
	t.Run("a change holds within a second", func(t *testing.T) { c.soonClosed(t, all) })
	for _, test := range policytest.Cases() {
		text, err := json.Marshal(test.Policies)
		must(t, err)
		if strings.Contains(string(text), "ipBlock") {
			continue
		}
		t.Run(test.Name, func(t *testing.T) { c.holds(t, &test, all) })
	}
}

// place is a policytest pod with its actual address.
type place struct {
	policytest.End
	ip    string
	node  *Node
	space string  // its network namespace on that node
	ns    *lab.NS // the same, opened
}

type object map[string]any

// places runs the pods of package policytest. Each serves two TCP ports.
func (c *Cluster) places(t *testing.T) []place {
	t.Helper()
	var items []any
	for _, n := range policytest.Namespaces() {
		items = append(items, object{"apiVersion": "v1", "kind": "Namespace", "metadata": n.Meta})
	}
	var all []place
	for _, e := range policytest.Ends() {
		if e.Pod == nil || e.Pod.Spec.HostNetwork {
			continue
		}
		items = append(items, object{"apiVersion": "v1", "kind": "Pod", "metadata": e.Pod.Meta, "spec": object{
			"nodeName": e.Node, "terminationGracePeriodSeconds": 0, "containers": []object{{
				"name": "serve", "image": ImageName, "imagePullPolicy": "Never", "ports": e.Pod.Spec.Containers[0].Ports,
				"command": []string{"sh", "-c", "mkdir /www; echo here >/www/index.html; httpd -p 80 -h /www; exec httpd -f -p 81 -h /www"},
			}},
		}})
		all = append(all, place{End: e})
	}
	eventually(t, func() error { return c.applyAll("apply", items) }) // a new namespace has no service account for a moment
	for i := range all {
		namespace, name, _ := strings.Cut(all[i].Name, "/")
		c.do(t, "-n", namespace, "wait", "--for=condition=Ready", "--timeout=100s", "pod/"+name)
		all[i].ip = c.do(t, "-n", namespace, "get", "pod", name, "-o", "jsonpath={.status.podIP}")
		all[i].node = c.Nodes[slices.IndexFunc(c.Nodes, func(n *Node) bool { return n.Name == all[i].Node })]
		all[i].space = all[i].node.space(t, all[i].ip)
		ns, err := lab.OpenNet(all[i].node.Path(all[i].space))
		must(t, err)
		t.Cleanup(func() { must(t, ns.Close()) })
		all[i].ns = ns
	}
	return all
}

func (c *Cluster) applyAll(verb string, items []any) error {
	text, err := json.Marshal(object{"apiVersion": "v1", "kind": "List", "items": items})
	if err == nil {
		_, err = c.kubectlWith(string(text), verb, "-f", "-")
	}
	return err
}

// holds applies a case's policies and checks which pods reach each other.
func (c *Cluster) holds(t *testing.T, test *policytest.Case, all []place) {
	var items []any
	for i, p := range test.Policies {
		meta := p.Meta
		if meta.Name == "" {
			meta.Name = fmt.Sprint("p", i)
		}
		items = append(items, object{"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": meta, "spec": p.Spec})
	}
	if len(items) > 0 {
		must(t, c.applyAll("apply", items))
		defer func() { must(t, c.applyAll("delete", items)) }()
	}
	if err := lab.Eventually(30*time.Second, func() error { return c.compare(test, all) }); err != nil {
		t.Error(err)
	}
}

// soonClosed measures how long a pod stays reachable after the cluster has accepted a policy that isolates it.
func (c *Cluster) soonClosed(t *testing.T, all []place) {
	find := func(name string) place {
		return all[slices.IndexFunc(all, func(p place) bool { return p.Name == name })]
	}
	from, to := find("z/c"), find("x/a")
	ask := fmt.Sprintf("while timeout 1 busybox wget -qO- http://%s:80/ >/dev/null 2>&1; do date +%%s%%N; done", to.ip)
	cmd := from.node.Command(t.Context(), "nsenter", "--net="+from.space, "sh", "-c", ask)
	out, err := cmd.StdoutPipe()
	must(t, err, cmd.Start())
	answers := bufio.NewScanner(out)
	if !answers.Scan() {
		t.Fatalf("%s does not reach %s", from.Name, to.Name)
	}
	closed := []any{object{"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": object{"name": "closed", "namespace": "x"}, "spec": object{"podSelector": object{}}}}
	must(t, c.applyAll("apply", closed))
	taken := time.Now()
	defer func() { must(t, c.applyAll("delete", closed)) }()
	last := ""
	for answers.Scan() {
		last = answers.Text()
	}
	_ = cmd.Wait() // it exits at the first unanswered request
	if at, _ := strconv.ParseInt(last, 10, 64); at > 0 {
		took := time.Unix(0, at).Sub(taken)
		t.Logf("the last answer came %v after the policy", took)
		if took > time.Second {
			t.Error("which is too late")
		}
	}
}

// compare probes from every pod to every pod at once, and compares the results with the case.
func (c *Cluster) compare(test *policytest.Case, all []place) error {
	var mu sync.Mutex
	var wrong []string
	var asking sync.WaitGroup
	for _, from := range all {
		for _, to := range all {
			for _, port := range []uint16{80, 81} {
				asking.Go(func() {
					can := from.fetches(to, port)
					may := to.Name == from.Name || test.Allowed(&from.End, &to.End, policytest.Service{Protocol: "TCP", Port: port})
					mu.Lock()
					defer mu.Unlock()
					if can != may {
						wrong = append(wrong, fmt.Sprintf("%s reaches port %d of %s: %v, should be %v", from.Name, port, to.Name, can, may))
					}
				})
			}
		}
	}
	asking.Wait()
	if len(wrong) == 0 {
		return nil
	}
	slices.Sort(wrong)
	return errors.New(strings.Join(wrong, "\n"))
}

// fetches reports whether a pod gets another's page. It starts no program: hundreds at once would outlast probeLimit on a busy machine.
func (p place) fetches(to place, port uint16) bool {
	c, err := p.ns.Dial(net.JoinHostPort(to.ip, fmt.Sprint(port)), probeLimit*time.Second)
	if err != nil {
		return false
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(pageLimit)) // fails only after Close
	if _, err := io.WriteString(c, "GET / HTTP/1.0\r\n\r\n"); err != nil {
		return false
	}
	page, _ := io.ReadAll(c) // a part of the page does not count
	return strings.HasSuffix(string(page), "here\n")
}
