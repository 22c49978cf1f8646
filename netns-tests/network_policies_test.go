package netnstests

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/kubernetes/fakeapi"
	"weave.example/weave/runtime/kubernetes/netpolicy/policytest"
)

const podPath, policyPath = "/api/v1/namespaces/%s/pods/%s", "/apis/networking.k8s.io/v1/namespaces/%s/networkpolicies/%s"

// podCluster is the cluster of package policytest on two hosts, with an API server beside them.
//
//	x/a … z/b ── node1 ═══ node2 ── … z/c
//	               └───┬─────┘
//	               out1, out2, the API server
type podCluster struct {
	*lab.Lab
	api   *fakeapi.Server
	flags [][]string
	ends  []*podEnd
}

type podEnd struct {
	policytest.End
	ns *lab.NS
}

func newPodCluster(t *testing.T, flags ...string) *podCluster {
	t.Helper()
	c := &podCluster{Lab: newLab(t, lab.Config{Hosts: 2}), api: fakeapi.New()}
	var listener net.Listener
	must(t, c.Under.Do(func() (err error) {
		listener, err = net.Listen("tcp", "10.99.0.254:6443")
		return err
	}))
	server := &http.Server{Handler: c.api}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { server.Close() })
	kubeconfig := filepath.Join(t.TempDir(), "config")
	must(t, os.WriteFile(kubeconfig, []byte("current-context: lab\ncontexts:\n- name: lab\n  context:\n    cluster: lab\n"+
		"clusters:\n- name: lab\n  cluster:\n    server: http://10.99.0.254:6443\n"), 0o600))
	for _, ns := range policytest.Namespaces() {
		c.api.Put("/api/v1/namespaces/"+ns.Name, ns)
	}
	for i, h := range c.Hosts {
		c.flags = append(c.flags, append([]string{
			"--network-policies", kubeconfig, "--kubernetes-node", policytest.Nodes[i], "--ipalloc-range-v6", policytest.RangeV6.String(),
			"--route-from", "192.0.2.0/24", c.Hosts[0].IP,
		}, flags...))
		launch(t, h, c.flags[i]...)
	}
	waitMesh(t, c.Hosts...)
	for _, e := range policytest.Ends() {
		c.enter(t, e)
	}
	return c
}

// enter creates an endpoint of the test cluster, with its address, routes and servers.
func (c *podCluster) enter(t *testing.T, e policytest.End) *podEnd {
	t.Helper()
	p := &podEnd{End: e}
	v4 := e.Addrs[0].String()
	host := c.Hosts[max(0, slices.Index(policytest.Nodes, e.Node))]
	switch {
	case e.Name == "x/h": // a host-network pod, which others see as the node
		c.api.Put(fmt.Sprintf(podPath, "x", "h"), e.Pod)
		return nil
	case e.Node == "":
		p.ns = c.outside(t, e.Name, v4)
	case e.Pod == nil:
		p.ns = host.NS
		run(t, host, "expose", v4+"/12")
	default:
		p.ns = container(t, host, v4+"/12").NS
		gateway := []string{"10.32.0.201", "10.32.0.202"}[host.Index-1]
		good(t, p.ns.Run(t.Context(), nil, "", "ip", "route", "add", "192.0.2.0/24", "via", gateway))
		c.api.Put(fmt.Sprintf(podPath, e.Pod.Namespace, e.Pod.Name), e.Pod)
	}
	for _, a := range e.Addrs {
		if e.Node == "" && a.Is6() {
			continue
		}
		for _, port := range []string{"80", "81"} {
			at := net.JoinHostPort(a.String(), port)
			var tcp, udp interface{ Close() error }
			eventually(t, soon, func() (err error) { // an IPv6 address is tentative at first
				if tcp == nil {
					if l, err := p.ns.EchoTCP(at); err != nil {
						return err
					} else {
						tcp = l
					}
				}
				udp, err = p.ns.EchoUDP(at)
				return err
			})
			t.Cleanup(func() { tcp.Close(); udp.Close() })
		}
	}
	c.ends = append(c.ends, p)
	return p
}

// outside creates a machine outside the cluster, with a route to each pod through that pod's node.
func (c *podCluster) outside(t *testing.T, name, v4 string) *lab.NS {
	t.Helper()
	ns, err := lab.NewNS(c.ID+"-"+name, name)
	must(t, err)
	t.Cleanup(func() { ns.Close() })
	via := "10.99.0.1" + name[len(name)-1:] // out1 has 10.99.0.11
	must(t, lab.Veth(ns, "eth0", c.Under, name, 1500), lab.Enslave(c.Under, name, "br0"), ns.Up("lo"), ns.Up("eth0"), c.Under.Up(name),
		ns.AddAddr("eth0", via+"/24"), ns.AddAddr("lo", v4+"/32"))
	for _, h := range c.Hosts {
		good(t, h.Run(t.Context(), nil, "", "ip", "route", "add", v4, "via", via))
	}
	for _, e := range policytest.Ends() {
		if e.Node != "" && e.Name != "x/h" {
			host := c.Hosts[slices.Index(policytest.Nodes, e.Node)]
			good(t, ns.Run(t.Context(), nil, "", "ip", "route", "add", e.Addrs[0].String(), "via", host.IP, "src", v4))
		}
	}
	return ns
}

// probe is a connection to try.
type probe struct {
	from, to *podEnd
	family   int
	service  policytest.Service
}

func (p probe) String() string {
	return fmt.Sprintf("%s -> %s %s by IPv%d", p.from.Name, p.to.Name, p.service, 4+2*p.family)
}

// works reports whether the first attempt gets an answer. One that is expected gets more time, but too little for a second SYN.
func (p probe) works(expected bool) bool {
	limit := 400 * time.Millisecond
	if expected {
		limit = 900 * time.Millisecond
	}
	at := net.JoinHostPort(p.to.Addrs[p.family].String(), fmt.Sprint(p.service.Port))
	ask := p.from.ns.AskTCP
	if p.service.Protocol == "UDP" {
		ask = p.from.ns.AskUDP
	}
	return ask(at, []byte("?"), limit) == nil
}

// probes returns the connections from and to x/a, which most cases select, and a sample of the others.
func (c *podCluster) probes() []probe {
	var out []probe
	for i, from := range c.ends {
		for j, to := range c.ends {
			outside := from.Node == "" || to.Node == ""
			if i == j || from.Pod == nil && to.Pod == nil || from.Name != "x/a" && to.Name != "x/a" && (3*i+j)%11 != 0 {
				continue
			}
			for _, s := range policytest.Services[:3] {
				out = append(out, probe{from, to, 0, s})
				if !outside && s.Port == 80 {
					out = append(out, probe{from, to, 1, s})
				}
			}
		}
	}
	return out
}

// differ runs the probes and returns those whose result differs from want.
func differ(list []probe, want func(probe) bool) (bad []probe) {
	var mu sync.Mutex
	var all sync.WaitGroup
	turn := make(chan struct{}, 48)
	for _, p := range list {
		all.Go(func() {
			turn <- struct{}{}
			defer func() { <-turn }()
			if p.works(want(p)) != want(p) {
				mu.Lock()
				defer mu.Unlock()
				bad = append(bad, p)
			}
		})
	}
	all.Wait()
	return bad
}

// holds applies a case's policies, waits until all probes match it, and deletes the policies again.
func (c *podCluster) holds(t *testing.T, test *policytest.Case) {
	t.Helper()
	for _, p := range test.Policies {
		c.api.Put(fmt.Sprintf(policyPath, p.Namespace, p.Name), p)
	}
	left := c.probes()
	want := func(p probe) bool { return test.Allowed(&p.from.End, &p.to.End, p.service) }
	if err := lab.Eventually(soon, func() error {
		if left = differ(left, want); len(left) > 0 {
			return fmt.Errorf("%s: %d connections are not as they should be: %v", test.Name, len(left), left[:min(len(left), 6)])
		}
		return nil
	}); err != nil {
		t.Error(err)
		t.Log(c.Hosts[0].Weave("policy", "status"), c.Hosts[1].Weave("policy", "status"))
	}
	for _, p := range test.Policies {
		c.api.Delete(fmt.Sprintf(policyPath, p.Namespace, p.Name))
	}
}

// The cases of package policytest hold for real traffic, on the kernel path and in user space.
func TestNetworkPolicies(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	t.Run("kernel", func(t *testing.T) {
		c := newPodCluster(t)
		for _, test := range policytest.Cases() {
			c.holds(t, &test)
		}
	})
	t.Run("user space", func(t *testing.T) {
		c := newPodCluster(t, "--no-fastdp")
		for i, test := range policytest.Cases() {
			if i%4 == 1 {
				c.holds(t, &test)
			}
		}
	})
}

func (c *podCluster) end(name string) *podEnd {
	return c.ends[slices.IndexFunc(c.ends, func(e *podEnd) bool { return e.Name == name })]
}

// awaitPod asks a host's daemon to wait for a pod's policies, as the CNI plugin does.
func awaitPod(h *lab.Host, namespace, name string, a netip.Addr) error {
	client := clientOf(filepath.Join(h.RunDir, "weave-api.sock"))
	r, err := client.PostForm("http://weave/pod", url.Values{"namespace": {namespace}, "name": {name}, "address": {a.String()}})
	if err != nil {
		return err
	}
	defer r.Body.Close()
	if r.StatusCode/100 != 2 {
		return errors.New(r.Status)
	}
	return nil
}

// A policy change takes effect within a second, and a new pod is isolated from its first packet. Policies stay in force without the API
// server, even if the daemon stops or restarts.
func TestNetworkPoliciesThroughLife(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	c := newPodCluster(t)
	closed := &policytest.Case{Name: "x is closed but for b"}
	for _, test := range policytest.Cases() {
		if test.Name == "a pod of the same namespace" {
			closed.Policies = test.Policies
		}
	}
	path := fmt.Sprintf(policyPath, "x", closed.Policies[0].Name)
	denied := probe{c.end("z/c"), c.end("x/a"), 0, policytest.Services[0]}
	allowed := probe{c.end("x/b"), c.end("x/a"), 0, policytest.Services[0]}
	eventually(t, soon, func() error { return works(denied, true) })
	began := c.endures(t, denied, func() { c.api.Put(path, closed.Policies[0]) })
	if took := time.Since(began); took > 2*time.Second { // includes the probe's timeout of 100 ms
		t.Errorf("a policy holds after %v", took)
	} else {
		t.Logf("a policy holds after %v", took)
	}
	still := func(when string) {
		t.Helper()
		for range 3 {
			if bad := differ([]probe{denied, allowed}, func(p probe) bool { return p == allowed }); len(bad) > 0 {
				t.Errorf("%s: %v", when, bad)
			}
		}
	}
	still("with the policy")
	good(t, c.Hosts[0].Policy("deny 10.32.0.2 -> 10.32.0.1\ndefault allow\n")) // the network's own policy still applies
	eventually(t, soon, func() error { return works(allowed, false) })
	run(t, c.Hosts[0], "policy", "clear")
	eventually(t, soon, func() error { return works(allowed, true) })

	// A second pod with the labels of a.
	fresh := policytest.End{Name: "x/new", Node: "node1", Addrs: [2]netip.Addr{netip.MustParseAddr("10.32.0.99"), netip.MustParseAddr("fd00:32::a20:63")}}
	fresh.Pod = &kubernetes.Pod{
		Namespace: "x", Name: "new", Labels: map[string]string{"pod": "a"}, Spec: kubernetes.PodSpec{NodeName: "node1"},
	}
	c.api.Put(fmt.Sprintf(podPath, "x", "new"), fresh.Pod)
	must(t, awaitPod(c.Hosts[0], "x", "new", fresh.Addrs[0]))
	p := c.enterQuietly(t, fresh)
	for _, name := range []string{"z/c", "y/a"} {
		if (probe{c.end(name), p, 0, policytest.Services[0]}).works(false) {
			t.Errorf("%s reaches a new pod that is closed", name)
		}
	}
	eventually(t, soon, func() error { return works(probe{c.end("x/b"), p, 0, policytest.Services[0]}, true) })
	if err := awaitPod(c.Hosts[0], "x", "unheard-of", fresh.Addrs[0]); err == nil {
		t.Error("a pod that the cluster does not know may start")
	}

	if r := c.Hosts[0].Weave("flows", "--denied"); !strings.Contains(r.Stdout, "ingress of x/a: no rule of x/p") {
		t.Errorf("want the denials of the network policies: %v", r)
	}
	r := c.Hosts[0].Weave("policy", "test", "z/c", "x/a", "80")
	if r.RC != 2 || !strings.Contains(r.Stdout, "ingress of x/a: denied, as it is selected by x/p1") || !strings.Contains(r.Stdout, "egress of z/c: no network policy selects it") {
		t.Errorf("why it is denied: %v", r)
	}
	if r := c.Hosts[1].Weave("policy", "test", "x/b", "x/a", "80"); r.RC != 0 || !strings.Contains(r.Stdout, "ingress of x/a: allowed by x/p1") {
		t.Errorf("why it is allowed: %v", r)
	}

	c.api.Refuse(http.StatusServiceUnavailable)
	c.api.Cut()
	eventually(t, soon, func() error {
		if r := c.Hosts[0].Weave("policy", "status"); !strings.Contains(r.Stdout, "the last state holds") {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	still("without an API server")
	run(t, c.Hosts[0], "stop")
	still("without a daemon")
	launch(t, c.Hosts[0], c.flags[0]...)
	waitMesh(t, c.Hosts...)
	still("with a new daemon that has heard of nothing")
	c.api.Delete(path)
	c.api.Refuse(0)
	eventually(t, soon, func() error { return works(denied, true) })

	c.api.Put(path, closed.Policies[0])
	eventually(t, soon, func() error { return works(denied, false) })
	run(t, c.Hosts[0], "stop")
	launch(t, c.Hosts[0], "--ipalloc-range-v6", policytest.RangeV6.String(), c.Hosts[1].IP)
	waitMesh(t, c.Hosts...)
	eventually(t, soon, func() error { return works(denied, true) }) // this host is no longer a cluster node
}

// endures opens connections, calls change and waits until they all stall. It returns the time of the change. It uses several connections,
// because the change may come before a request or before a reply.
func (c *podCluster) endures(t *testing.T, p probe, change func()) (began time.Time) {
	t.Helper()
	say := func(conn net.Conn, limit time.Duration) error {
		_ = conn.SetDeadline(time.Now().Add(limit))
		if _, err := conn.Write([]byte("?")); err != nil {
			return err
		}
		_, err := conn.Read(make([]byte, 1))
		return err
	}
	var all sync.WaitGroup
	for range 12 {
		conn, err := p.from.ns.Dial(p.to.Addrs[0].String()+":80", soon)
		must(t, err)
		must(t, say(conn, soon))
		all.Go(func() {
			defer conn.Close()
			for since := time.Now(); say(conn, 100*time.Millisecond) == nil && time.Since(since) < soon; {
			}
		})
	}
	began = time.Now()
	change()
	all.Wait()
	return began
}

// enterQuietly is like enter, for a pod that the API server already knows.
func (c *podCluster) enterQuietly(t *testing.T, e policytest.End) *podEnd {
	t.Helper()
	pod := &podEnd{End: e, ns: container(t, c.Hosts[slices.Index(policytest.Nodes, e.Node)], e.Addrs[0].String()+"/12").NS}
	echo, err := pod.ns.EchoTCP(e.Addrs[0].String() + ":80")
	must(t, err)
	t.Cleanup(func() { echo.Close() })
	return pod
}

func works(p probe, want bool) error {
	if p.works(want) != want {
		return fmt.Errorf("%v works: %v", p, !want)
	}
	return nil
}
