package netnstests

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/kubernetes/netpolicy/policytest"
)

// allow sets the cluster's only network policy, in namespace x.
func (c *podCluster) allow(t *testing.T, spec string) {
	t.Helper()
	p := kubernetes.NetworkPolicy{Namespace: "x", Name: "p"}
	must(t, json.Unmarshal([]byte(spec), &p.Spec))
	c.api.Put(fmt.Sprintf(policyPath, "x", "p"), p)
}

// Policies see through kube-proxy's NAT. A connection to a service is judged by the pod that answers it. A connection through a node port
// is judged by its original source.
//
//	x/a ── 10.96.0.1:80 ► y/a:81    10.96.0.2:80 ► out1:80    10.96.0.3:80 ► x/a:80
//	out1, out2 ── node1:3080 ► x/a:80
func TestNetworkPoliciesBehindServices(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	c := newPodCluster(t)
	for _, h := range c.Hosts {
		for _, key := range []string{"iptables", "ip6tables"} {
			if err := h.Sysctl("net/bridge/bridge-nf-call-"+key, "1"); err != nil {
				skip.Because(t, "the kernel shows no bridged packets to iptables:", err)
			}
		}
	}
	a, out1, out2 := c.end("x/a"), c.end("out1"), c.end("out2")
	rules := fmt.Sprintf(`table ip services {
	chain pre { type nat hook prerouting priority -100;
		ip daddr 10.96.0.1 tcp dport 80 dnat to %s:81
		ip daddr 10.96.0.2 tcp dport 80 dnat to %s:80
		ip daddr 10.96.0.3 tcp dport 80 dnat to %s:80
		ip daddr %s tcp dport 3080 dnat to %s:80
	}
	chain post { type nat hook postrouting priority 90; ip saddr %s ip daddr %s masquerade; ip saddr 10.99.0.0/24 ip daddr 10.32.0.0/12 masquerade; }
}`, c.end("y/a").Addrs[0], out1.Addrs[0], a.Addrs[0], c.Hosts[0].IP, a.Addrs[0], a.Addrs[0], a.Addrs[0])
	good(t, c.Hosts[0].Run(t.Context(), nil, rules, "nft", "-f", "-"))
	good(t, a.ns.Run(t.Context(), nil, "", "ip", "route", "add", "10.96.0.0/16", "via", "10.32.0.201"))
	by := func(ip string) *podEnd {
		return &podEnd{Name: ip, Addrs: [2]netip.Addr{netip.MustParseAddr(ip)}, ns: a.ns}
	}
	http80, node := policytest.Services[0], policytest.Service{Protocol: "TCP", Port: 3080}
	ways := []probe{{a, by("10.96.0.1"), 0, http80}, {a, by("10.96.0.2"), 0, http80}, {a, by("10.96.0.3"), 0, http80}, {out1, by(c.Hosts[0].IP), 0, node}, {out2, by(c.Hosts[0].IP), 0, node}}
	for _, step := range []struct {
		policy string
		open   []int // indexes into ways
	}{
		{"", []int{0, 1, 2, 3, 4}},
		{`{"podSelector":{"matchLabels":{"pod":"a"}},"policyTypes":["Egress"],"egress":[{"to":[{"namespaceSelector":{"matchLabels":{"ns":"y"}}}],"ports":[{"port":81}]}]}`, []int{0, 2, 3, 4}},
		{`{"podSelector":{"matchLabels":{"pod":"a"}},"policyTypes":["Egress"],"egress":[{"to":[{"namespaceSelector":{"matchLabels":{"ns":"y"}}}],"ports":[{"port":80}]}]}`, []int{2, 3, 4}},
		{`{"podSelector":{"matchLabels":{"pod":"a"}},"policyTypes":["Egress"],"egress":[{"to":[{"ipBlock":{"cidr":"192.0.2.10/32"}}]}]}`, []int{1, 2, 3, 4}},
		{`{"podSelector":{"matchLabels":{"pod":"a"}},"ingress":[{"from":[{"ipBlock":{"cidr":"10.99.0.11/32"}}]}]}`, []int{0, 1, 2, 3}},
		{`{"podSelector":{"matchLabels":{"pod":"a"}},"policyTypes":["Ingress","Egress"]}`, []int{2}},
	} {
		if step.policy != "" {
			c.allow(t, step.policy)
		}
		if err := lab.Eventually(soon, func() error {
			bad := differ(ways, func(p probe) bool { return slices.Contains(step.open, slices.Index(ways, p)) })
			if len(bad) > 0 {
				return fmt.Errorf("with %q these are not as they should be: %v", step.policy, bad)
			}
			return nil
		}); err != nil {
			t.Error(err)
		}
	}
}

// For packets that the host routes, connection tracking identifies replies, regardless of port numbers.
func TestNetworkPoliciesOfRoutedPackets(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	c := newPodCluster(t)
	const tracking = "table ip tracking { chain forward { type filter hook forward priority 0; ct state invalid counter; }; }" // as kube-proxy turns it on
	good(t, c.Hosts[0].Run(t.Context(), nil, tracking, "nft", "-f", "-"))
	a, out := c.end("x/a"), c.end("out1")
	var listener net.Listener
	must(t, out.ns.Do(func() (err error) {
		listener, err = net.Listen("tcp", out.Addrs[0].String()+":40000")
		return err
	}))
	defer listener.Close()
	client, err := a.ns.Dial(listener.Addr().String(), soon)
	must(t, err)
	defer client.Close()
	server, err := listener.Accept()
	must(t, err)
	defer server.Close()
	echo, err := a.ns.EchoUDP(a.Addrs[0].String() + ":40000")
	must(t, err)
	defer echo.Close()

	c.allow(t, `{"podSelector":{"matchLabels":{"pod":"a"}},"policyTypes":["Ingress"]}`)
	eventually(t, soon, func() error { return works(probe{out, a, 0, policytest.Services[0]}, false) })
	_, err = server.Write([]byte("!"))
	must(t, err, client.SetReadDeadline(time.Now().Add(soon)))
	if _, err := client.Read(make([]byte, 1)); err != nil {
		t.Errorf("the pod's older connection, on which the server speaks first: %v", err)
	}
	var low net.Conn
	must(t, out.ns.Do(func() (err error) {
		low, err = net.DialUDP("udp", &net.UDPAddr{IP: out.Addrs[0].AsSlice(), Port: 20000}, &net.UDPAddr{IP: a.Addrs[0].AsSlice(), Port: 40000})
		return err
	}))
	defer low.Close()
	_, err = low.Write([]byte("?"))
	must(t, err, low.SetReadDeadline(time.Now().Add(400*time.Millisecond)))
	if _, err := low.Read(make([]byte, 1)); err == nil {
		t.Error("a closed pod answers UDP from port 20000 to port 40000")
	}

	// A request to x/b arrives through node1 and the bridge. Its reply leaves through node2.
	if err := c.Hosts[1].Sysctl("net/bridge/bridge-nf-call-iptables", "1"); err != nil {
		skip.Because(t, "the kernel shows no bridged packets to iptables:", err)
	}
	b := c.end("x/b")
	for i, h := range c.Hosts {
		run(t, h, "expose", "--without-masquerade", fmt.Sprintf("10.32.0.%d/12", 201+i))
	}
	good(t, out.ns.Run(t.Context(), nil, "", "ip", "route", "replace", b.Addrs[0].String(), "via", c.Hosts[0].IP, "src", out.Addrs[0].String()))
	c.allow(t, `{"podSelector":{"matchLabels":{"pod":"b"}},"policyTypes":["Egress"]}`)
	eventually(t, soon, func() error { return works(probe{b, out, 0, policytest.Services[0]}, false) })
	for _, protocol := range []string{"TCP", "UDP"} {
		eventually(t, soon, func() error { return works(probe{out, b, 0, policytest.Service{Protocol: protocol, Port: 80}}, true) })
	}
}

// Ingress and egress policies apply to a pod started through CNI before its first process runs.
func TestPodsAreClosedFromTheStart(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	c := newPodCluster(t)
	c.allow(t, `{"podSelector":{"matchLabels":{"pod":"new"}},"policyTypes":["Ingress","Egress"],"ingress":[{"from":[{"podSelector":{}}]}]}`)
	cni := withCNI(t, c.Hosts[0])
	ns, err := c.Hosts[0].NewContainer()
	must(t, err)
	args := "CNI_ARGS=IgnoreUnknown=1;K8S_POD_NAMESPACE=x;K8S_POD_NAME=new"
	if _, r := cni.tool(t, "add", "weave", ns.Path(), args); r.RC == 0 || !strings.Contains(r.String(), "not reported this pod yet") {
		t.Errorf("a pod that the cluster does not know starts: %v", r)
	}
	c.api.Put(fmt.Sprintf(podPath, "x", "new"), kubernetes.Pod{Labels: map[string]string{"pod": "new"}, Spec: kubernetes.PodSpec{NodeName: "node1"}})
	began := time.Now()
	got, r := cni.tool(t, "add", "weave", ns.Path(), args)
	good(t, r)
	t.Logf("it takes %v", time.Since(began))
	address := netip.MustParseAddr(got.address(t))
	pod := &podEnd{Name: "x/new", Addrs: [2]netip.Addr{address}, ns: ns.NS}
	echo, err := ns.EchoTCP(address.String() + ":80")
	must(t, err)
	defer echo.Close()
	s := policytest.Services[0]
	friend := probe{c.end("x/b"), pod, 0, s}
	if bad := differ([]probe{{pod, c.end("y/a"), 0, s}, {pod, c.end("out1"), 0, s}, {c.end("y/a"), pod, 0, s}, {c.end("z/c"), pod, 0, s}, friend},
		func(p probe) bool { return p == friend }); len(bad) > 0 {
		t.Errorf("right after its start these are not as they should be: %v", bad)
	}
	c.api.Refuse(http.StatusServiceUnavailable)
	good(t, ran(cni.tool(t, "del", "weave", ns.Path(), args)))
}
