package kube

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"weave.example/weave/netns-tests/lab"
)

// stream is a continuous ping from one pod to another.
type stream struct {
	every time.Duration
	done  chan string
	stop  func()
}

// space returns the path of the network namespace of the pod with address ip.
func (n *Node) space(t *testing.T, ip string) string {
	t.Helper()
	find := n.Run("sh", "-c", `for n in /run/netns/*; do nsenter --net=$n ip -o addr | grep -qF ' `+ip+`/' && echo $n; done; true`)
	path := strings.TrimSpace(find.Stdout)
	if path == "" {
		t.Fatalf("no namespace has %s: %v", ip, find)
	}
	return path
}

// stream begins to ping from a pod's namespace on a node.
func (n *Node) stream(t *testing.T, from pod, to string) *stream {
	t.Helper()
	s := &stream{every: 5 * time.Millisecond, done: make(chan string, 1)}
	space := n.space(t, from.ips[0])
	ctx, cancel := context.WithCancel(context.Background())
	cmd := n.Command(ctx, "nsenter", "--net="+space, "sh", "-c", "ping -q -i 0.005 "+to+" & read x; kill -INT $!; wait $!")
	in, err := cmd.StdinPipe()
	must(t, err)
	var out strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &out
	must(t, cmd.Start())
	s.stop = func() { _, _ = fmt.Fprintln(in); _ = cmd.Wait(); cancel(); s.done <- out.String() }
	return s
}

var counted = regexp.MustCompile(`(\d+) packets transmitted, (\d+) received`)

// lost stops the stream and returns the number of unanswered pings.
func (s *stream) lost(t *testing.T) int {
	t.Helper()
	s.stop()
	text := <-s.done
	m := counted.FindStringSubmatch(text)
	if m == nil {
		t.Fatalf("ping says %q", text)
	}
	sent, _ := strconv.Atoi(m[1])
	back, _ := strconv.Atoi(m[2])
	t.Logf("%d of %d packets lost, one each %v", sent-back, sent, s.every)
	return sent - back
}

// weave runs the program on the node itself, which needs no API server.
func (n *Node) weave(args string) (string, error) {
	r := n.Run("bash", "-c", "export WEAVE_STATE_DIR=/var/lib/cni/weave WEAVE_RUN_DIR=/var/lib/cni/weave/run; exec -a weave /opt/cni/bin/weave-net "+args)
	return r.Stdout, outcome(r)
}

// weave runs the program in the pod of the first node.
func (c *Cluster) weave(args ...string) (string, error) { return c.weaveOn(c.Nodes[0], args...) }

// weaveOn runs the program in a node's pod.
func (c *Cluster) weaveOn(n *Node, args ...string) (string, error) {
	name, err := c.kubectl("-n", "kube-system", "get", "pods", "-l", "app.kubernetes.io/name=weave", "--field-selector", "spec.nodeName="+n.Name, "-o", "name")
	if err != nil {
		return "", err
	}
	name, _, _ = strings.Cut(name, "\n") // there are two during an update
	return c.kubectl(append([]string{"-n", "kube-system", "exec", name, "--", "weave"}, args...)...)
}

// path waits until the first node reaches the others by the path want: fastdp or sleeve.
func (c *Cluster) path(t *testing.T, want string) {
	t.Helper()
	eventually(t, func() error {
		out, err := c.weave("status", "connections")
		if err == nil && (!strings.Contains(out, " "+want+" ") || strings.Contains(out, "pending")) {
			err = fmt.Errorf("no connection by %s:\n%s", want, out)
		}
		return err
	})
}

// restart replaces all pods of the add-on, one node after the other. change has the arguments of kubectl that begin this.
func (c *Cluster) restart(t *testing.T, change ...string) {
	t.Helper()
	c.do(t, append([]string{"-n", "kube-system"}, change...)...)
	c.do(t, "-n", "kube-system", "rollout", "status", "daemonset/weave", "--timeout=110s")
	eventually(t, func() error { // until the old pods are gone too
		out, err := c.kubectl("-n", "kube-system", "get", "pods", "-l", "app.kubernetes.io/name=weave", "-o", "name")
		if n := strings.Count(out, "pod/"); err == nil && n != len(c.Nodes) {
			err = fmt.Errorf("%d pods of weave", n)
		}
		return err
	})
}

// update checks that a rolling update of the DaemonSet loses no pings on the kernel path, and under a second's worth otherwise.
func (c *Cluster) update(t *testing.T, pods []pod, most int, change ...string) {
	// All pods together weigh as much as one thread of another test, which would make the daemons' start take seconds.
	if restore, err := lab.Favour("/k8s.io"); err == nil {
		defer func() { must(t, restore()) }()
	} else {
		t.Logf("other tests may slow the pods down: %v", err)
	}
	s := c.Nodes[0].stream(t, pods[0], pods[1].ips[0])
	c.restart(t, change...)
	if lost := s.lost(t); lost > most {
		t.Errorf("%d packets were lost, more than %d", lost, most)
	}
}

// heal checks that the add-on recovers by itself when its processes or pods are killed.
func (c *Cluster) heal(t *testing.T, pods []pod) {
	had := c.do(t, "-n", "kube-system", "get", "pods", "-l", "app.kubernetes.io/name=weave", "-o", "name")
	if r := c.Nodes[0].Run("pkill", "-9", "-x", "weave"); r.RC != 0 {
		t.Fatal(r)
	}
	c.do(t, "-n", "kube-system", "delete", "--wait=false", "--grace-period=0", "--force", had[strings.LastIndex(had, "pod/"):])
	c.do(t, "-n", "kube-system", "rollout", "status", "daemonset/weave", "--timeout=110s")
	c.wants(t, pods[0], pods[1].ips[0]+":8080", pods[0].ips[0])
	c.do(t, "delete", "pod", pods[0].name, "--wait") // its replacement must get a network
	c.do(t, "rollout", "status", "daemonset/web", "--timeout=100s")
	now := c.pods(t, "app=web")
	c.wants(t, now[0], now[1].ips[0]+":8080", now[0].ips[0])
}

// withoutSecret checks that an open cluster stays as it is if its new pods have neither --open nor the manifest's Secret.
func (c *Cluster) withoutSecret(t *testing.T, pods []pod) {
	c.path(t, "fastdp")
	c.do(t, "-n", "kube-system", "delete", "secret", "weave-generated-password")
	c.update(t, pods, 0, "patch", "daemonset/weave", "--type=json", "-p", `[{"op":"remove","path":"/spec/template/spec/containers/0/args/1"}]`)
	c.path(t, "fastdp")
	eventually(t, func() error {
		out, err := c.weave("status")
		if !strings.Contains(out, "apply the whole manifest") {
			return fmt.Errorf("the status names no remedy: %v\n%s", err, out)
		}
		return nil
	})
}

// password waits until both nodes accept one password, whose ID is not old. It returns the ID.
func (c *Cluster) password(t *testing.T, old string) (id string) {
	t.Helper()
	eventually(t, func() error {
		out, err := c.weave("password", "list")
		id, _, _ = strings.Cut(out, " ")
		if err == nil && (strings.Count(out, "accepted by") != 1 || id == old || !strings.Contains(out, "2 of 2")) {
			err = fmt.Errorf("accepted are\n%s", out)
		}
		return err
	})
	return id
}

// encrypt checks that the manifest gives running pods a password, and that the user's Secret replaces it while pods exchange traffic.
func (c *Cluster) encrypt(t *testing.T, pods []pod) {
	names := []string{"-n", "kube-system", "get", "pods", "-l", "app.kubernetes.io/name=weave", "-o", "name"}
	before := c.do(t, names...)
	c.install(t)
	generated := c.password(t, "")
	if after := c.do(t, names...); after != before {
		t.Errorf("the pods were %q, and are %q", before, after)
	}
	s := c.Nodes[0].stream(t, pods[0], pods[1].ips[0])
	c.do(t, "-n", "kube-system", "create", "secret", "generic", "weave-password", "--from-literal=password=own")
	c.password(t, generated)
	if lost := s.lost(t); lost > 20 {
		t.Errorf("%d packets were lost while the password changed", lost)
	}
}

// reboot checks that a rebooted node gets its pods and addresses back, even if kube-proxy starts after weave.
func (c *Cluster) reboot(t *testing.T, pods []pod) {
	n := c.Nodes[1]
	share := func() string {
		out, _ := c.weave("status", "ipam")
		for line := range strings.Lines(out) {
			if strings.Contains(line, "("+n.Name+")") {
				return strings.Fields(line)[0]
			}
		}
		return ""
	}
	before := share()
	must(t, n.powerFails(), n.Boot(), n.startRuntime(), n.Kubelet())
	eventually(t, func() error {
		_, err := n.weave("status")
		return err
	})
	must(t, n.proxy())
	c.ready(t, n)
	eventually(t, func() error {
		now, err := c.kubectl("get", "pods", "-l", "app=web", "--field-selector", "spec.nodeName="+n.Name, "-o",
			"jsonpath={range .items[*].status.containerStatuses[*]}{.ready} {.restartCount}{end}")
		if err == nil && (!strings.HasPrefix(now, "true ") || strings.HasSuffix(now, " 0")) { // stale until kubelet reports again
			err = fmt.Errorf("its pod is ready, and was restarted: %q", now)
		}
		return err
	})
	now := c.pods(t, "app=web")
	c.wants(t, now[0], now[1].ips[0]+":8080", now[0].ips[0])
	if after := share(); before == "" || after != before {
		t.Errorf("%s was %s in the network and is %s", n.Name, before, after)
	}
}

// leave checks that the addresses of a deleted node go to the other nodes.
func (c *Cluster) leave(t *testing.T) {
	n := c.Nodes[len(c.Nodes)-1]
	c.do(t, "delete", "node", n.Name)
	must(t, n.powerFails())
	eventually(t, func() error {
		out, err := c.weave("status", "ipam")
		if err == nil && (strings.Contains(out, n.Name) || !strings.Contains(out, "100.0%")) {
			err = fmt.Errorf("shares are\n%s", out)
		}
		return err
	})
}

// comeBack checks that a deleted node can rejoin with another IP address.
func (c *Cluster) comeBack(t *testing.T) {
	n := c.Nodes[len(c.Nodes)-1]
	must(t, n.Host.DelAddr("eth0", n.Host.IP+"/24"))
	n.Host.IP = "10.99.0.99"
	must(t, n.Host.AddAddr("eth0", n.Host.IP+"/24"), n.Boot(), n.start(), n.registered())
	eventually(t, func() error { // the cluster lists the pod's old address until its kubelet reports again
		pods := c.pods(t, "app=web")
		if len(pods) != 2 {
			return fmt.Errorf("pods %v", pods)
		}
		_, _, err := c.asks(pods[0], pods[1].ips[0]+":8080")
		return err
	})
	if out, err := c.weave("status", "connections"); err != nil || !strings.Contains(out, n.Host.IP+":") {
		t.Errorf("no connection leads to %s: %v\n%s", n.Host.IP, err, out)
	}
}

// event waits for an event in kube-system that has this reason and contains what.
func (c *Cluster) event(t *testing.T, reason, what string) {
	t.Helper()
	eventually(t, func() error {
		events, err := c.kubectl("-n", "kube-system", "get", "events", "--field-selector=reason="+reason)
		if !strings.Contains(events, what) {
			return fmt.Errorf("no event says %q: %v\n%s", what, err, events)
		}
		return nil
	})
}

// complaints checks that configuration problems appear in events and in the pods' logs.
func (c *Cluster) complaints(t *testing.T) {
	says := func(what string) {
		t.Helper()
		c.event(t, "Unhealthy", what)
		if log, err := c.kubectl("-n", "kube-system", "logs", "-l", "app.kubernetes.io/name=weave", "--tail=50"); !strings.Contains(log, what) {
			t.Errorf("no log says %q: %v\n%s", what, err, log)
		}
	}
	must(t, outcome(c.Nodes[0].Run("sh", "-c", "echo '{}' >/etc/cni/net.d/05-other.conflist")))
	says("/etc/cni/net.d/05-other.conflist, comes before weave's")
	must(t, outcome(c.Nodes[0].Run("rm", "/etc/cni/net.d/05-other.conflist")))
	c.do(t, "-n", "kube-system", "patch", "daemonset/weave", "--type=json", "-p",
		`[{"op":"replace","path":"/spec/template/spec/containers/0/args","value":["kube","--ipalloc-range=10.96.0.0/12"]}]`)
	says("the range 10.96.0.0/12 of pods overlaps that of services, " + ServiceRange)
	c.do(t, "-n", "kube-system", "rollout", "undo", "daemonset/weave")
	c.do(t, "-n", "kube-system", "rollout", "status", "daemonset/weave", "--timeout=110s")
}

// module checks that a node without /dev/net/tun reports that, and works once the device exists.
func (c *Cluster) module(t *testing.T) {
	n := c.Nodes[0]
	must(t, outcome(n.Run("mount", "-t", "tmpfs", "tmpfs", "/dev/net")))
	c.do(t, "-n", "kube-system", "delete", "pod", "-l", "app.kubernetes.io/name=weave", "--field-selector=spec.nodeName="+n.Name)
	c.event(t, "FailedMount", "/dev/net/tun")
	must(t, outcome(n.Run("umount", "/dev/net")))
	c.do(t, "-n", "kube-system", "rollout", "status", "daemonset/weave", "--timeout=110s")
}

// alone checks that a node keeps working without the API server, even across a restart of weave.
func (c *Cluster) alone(t *testing.T, pods []pod) {
	n := c.Nodes[0]
	before, err := n.weave("report -f '{{.Router.Name}} {{.IPAM.Range}}'")
	must(t, err)
	must(t, c.pause(true))
	defer func() { must(t, c.pause(false)) }()
	s := n.stream(t, pods[0], pods[1].ips[0])
	if r := n.Run("pkill", "-9", "-x", "weave"); r.RC != 0 {
		t.Fatal(r)
	}
	eventually(t, func() error {
		out, err := n.weave("status connections")
		if err == nil && !strings.Contains(out, "established") {
			err = fmt.Errorf("connections:\n%s", out)
		}
		return err
	})
	s.lost(t) // only logged: off the kernel path, pings are lost while weave waits for the API server
	if after, err := n.weave("report -f '{{.Router.Name}} {{.IPAM.Range}}'"); err != nil || after != before {
		t.Errorf("it was %q and is %q: %v", before, after, err)
	}
}

// ready waits until a node's pod of the add-on passes its readiness probe.
func (c *Cluster) ready(t *testing.T, n *Node) {
	t.Helper()
	eventually(t, func() error {
		_, err := c.weaveOn(n, "kube", "--probe=ready")
		return err
	})
}

// refused checks that the add-on's pod becomes ready even if the API server refused connections at its start.
func (c *Cluster) refused(t *testing.T) {
	const rules = "table ip refuse { chain out { type filter hook output priority raw; ip daddr " + apiService + " tcp flags syn reject with tcp reset; }; }"
	n := c.Nodes[0]
	must(t, outcome(n.Run("nft", rules)), outcome(n.Run("pkill", "-9", "-x", "weave")))
	eventually(t, func() error {
		out, err := n.weave("policy status")
		if err == nil && !strings.Contains(out, "connection refused") {
			err = fmt.Errorf("no daemon runs without the API server:\n%s", out)
		}
		return err
	})
	must(t, outcome(n.Run("nft", "delete table ip refuse")))
	c.ready(t, n)
}

// reinstall checks that pods which outlive the add-on keep their addresses. After a new installation, no other pod or node may get them.
func (c *Cluster) reinstall(t *testing.T) {
	old := c.pods(t, "app")
	c.do(t, "delete", "-f", manifest)
	eventually(t, func() error {
		out, err := c.kubectl("-n", "kube-system", "get", "pods", "-o", "name")
		if err == nil && out != "" {
			err = fmt.Errorf("still there: %s", out)
		}
		return err
	})
	c.install(t)
	fresh := c.run(t, "fresh")
	c.distinct(t, append(old, fresh...))
	if !t.Failed() {
		c.wants(t, fresh[0], fresh[1].ips[0]+":8080", fresh[0].ips[0])
	}
}

// distinct checks that no two of the pods and the nodes have the same address.
func (c *Cluster) distinct(t *testing.T, pods []pod) {
	owners := map[string]string{}
	note := func(name string, ips ...string) {
		for _, ip := range ips {
			if other := owners[ip]; other != "" {
				t.Errorf("%s has the address %s of %s", name, ip, other)
			}
			owners[ip] = name
		}
	}
	for _, p := range pods {
		note(p.name, p.ips...)
	}
	for _, n := range c.Nodes {
		r := n.Run("sh", "-c", "ip -o addr show dev weave scope global | awk '{ print $4 }' | cut -d/ -f1")
		must(t, outcome(r))
		note(n.Name, strings.Fields(r.Stdout)...)
	}
}
