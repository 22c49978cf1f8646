package netnstests

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
	"weave.example/weave/runtime/kubernetes/netpolicy/policytest"
)

// closedWait is how long a closed host is given to answer.
const closedWait = 200 * time.Millisecond

// mentions checks that a command has printed a text, on either stream.
func mentions(t *testing.T, r lab.Result, text string) {
	t.Helper()
	if !strings.Contains(r.Stdout+r.Stderr, text) {
		t.Errorf("want %q: %v", text, r)
	}
}

// The policy allows what this test tries, so only the closed host can drop it.
func TestRefusedPolicyCloses(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	const rules = "group db name db\ndeny * -> db tcp 81\ndefault allow\n"
	n := newClientNet(t, "root root")
	g := n.gates[0]
	db, ip := g.attach(t, "--name", "db")
	n.enter(t, "db", db, ip)
	phone := n.connect(t, g, "phone")
	exposed := strings.Fields(g.does(t, "expose"))[0]
	tries := []string{"web1 db udp", "web2 db 80", "db web2 icmp", "phone web2 icmp"}
	isOpen := func() {
		t.Helper()
		n.pass(t, tries...)
		pingsFrom(t, n.parties["web2"].ns, exposed, soon)
	}
	isClosed := func() {
		t.Helper()
		n.fail(t, tries...)
		if _, err := n.parties["web2"].ns.Ping(exposed, 56, closedWait); err == nil {
			t.Error("the closed host answers")
		}
	}
	restart := func(flags ...string) {
		t.Helper()
		must(t, g.KillAll())
		r := g.weave(append([]string{"launch", "--resume"}, flags...)...)
		mentions(t, r, "the policy is not enforced")
		n.meshed(t, n.gates...)
		phone.tap(t)
	}
	says := func(text string) {
		t.Helper()
		for _, command := range []string{"status", "policy status", "policy test web1 db 81", "trace web1 db 81", "check"} {
			mentions(t, g.weave(strings.Fields(command)...), text)
		}
		mentions(t, n.weave(2, "policy", "test", "web1", "db", "81"), text)
	}
	isOpen()
	routes := system(t, db, "ip", "route")

	relent := refusePolicy(t, g.NS)
	mentions(t, n.Hosts[1].Policy(rules), "get no traffic")
	isClosed()
	says("get no traffic")
	c, err := g.NewContainer()
	must(t, err)
	refused(t, g.Host, 1, unenforceable, "attach", c.Name)
	for line := range strings.Lines(system(t, g.NS, "ip", "-br", "link", "show", "master", "weave")) { // weave must repair them closed
		port, _, _ := strings.Cut(strings.Fields(line)[0], "@")
		system(t, g.NS, "ip", "link", "set", port, "down", "nomaster")
	}
	restart()
	isClosed()
	if got := system(t, db, "ip", "route"); got != routes {
		t.Errorf("routes while closed:\n%s\nwant:\n%s", got, routes)
	}

	relent()
	g.does(t, "attach", c.Name)
	isOpen()
	n.fail(t, "web1 db 81")

	refusePolicy(t, g.NS) // takes away the table in force
	eventually(t, soon, func() error {
		// The exposure's problem quotes the earlier refusal until its next retry.
		if r := g.weave("status"); !regexp.MustCompile("the policy is not enforced: .*get no traffic").MatchString(r.Stdout) {
			return fmt.Errorf("the host is not closed: %v", r)
		}
		return nil
	})
	isClosed()
	g.weave("policy", "clear")
	isOpen()

	mentions(t, g.Policy(rules), "get no traffic")
	restart("--allow-unenforced-policy")
	isOpen()
	g.attach(t)
	says("denied traffic may pass")
}

// bridgeCloses is in the log once a daemon has closed a bridge.
const bridgeCloses = "the bridge passes no traffic"

// A container whose label the kernel would refuse does not start, and the others do not notice.
func TestRefusedLabelClosesNothing(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := mesh(t, lab.Config{Hosts: 1}).Hosts[0]
	web := container(t, h, "10.2.1.1/24")
	c, err := h.NewContainer()
	must(t, err)
	db := &figure{name: "db", labels: map[string]string{"weave.cidr": "10.2.1.2/24", "weave.allow-from": "10.2.1.1 icmp"}}
	start := func() error { return (&modelHost{runDir: h.RunDir}).hook(db, c.PID, "creating") }
	relent := refusePolicy(t, h.NS)
	isRefused := func(when string) {
		t.Helper()
		if err := start(); err == nil || !strings.Contains(err.Error(), "remove the label weave.allow-from") {
			t.Errorf("%s: got %v, want a refusal of the label", when, err)
		}
		if log := run(t, h, "log"); strings.Contains(log, bridgeCloses) {
			t.Errorf("%s: the bridge was closed:\n%s", when, log)
		}
	}
	isRefused("without a policy")
	prints(t, "^no policy: everything is allowed$", h.Weave, "policy", "status")
	file := filepath.Join(t.TempDir(), "policy")
	must(t, os.WriteFile(file, []byte("default deny\n"), 0o644))
	mentions(t, h.Weave("policy", "set", "--audit", file), "the kernel refuses")
	isRefused("under an audit")
	run(t, h, "policy", "clear")

	relent()
	must(t, start())
	pings(t, web, "10.2.1.2", soon)
}

func TestAddressesBeyondThePolicy(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := mesh(t, lab.Config{Hosts: 1}).Hosts[0]
	var many []string
	for i := range 65 {
		many = append(many, fmt.Sprintf("10.2.1.%d/24", i+1))
	}
	db := container(t, h, many...)
	web := container(t, h, "10.2.1.200/24")
	pings(t, web, "10.2.1.65", soon)
	mentions(t, h.Policy("deny * -> * tcp 81\ndefault allow\n"), "no traffic at 10.2.1.65")
	pings(t, web, "10.2.1.64", soon)
	if _, err := web.Ping("10.2.1.65", 56, closedWait); err == nil {
		t.Error("the 65th address answers")
	}
	run(t, h, "detach", many[1], db.Name)
	pings(t, web, "10.2.1.65", soon)
	refused(t, h, 1, unenforceable, "attach", many[1], db.Name)
}

// Only the segment whose table is refused closes, also for a flow that is in the cache.
func TestRefusedPolicyInSegment(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := mesh(t, lab.Config{Hosts: 1}).Hosts[0]
	web := container(t, h, "10.2.1.1/24")
	db := container(t, h, "10.2.1.2/24")
	plug(t, h.RunDir, "POST", web.Path(), 5, "10.2.5.1/24")
	plug(t, h.RunDir, "POST", db.Path(), 5, "10.2.5.2/24")
	echo, err := db.EchoUDP("10.2.5.2:90")
	must(t, err)
	defer echo.Close()
	ask := func() error { return web.AskUDP("10.2.5.2:90", []byte("question"), closedWait) }
	eventually(t, soon, ask)

	relent := refusePolicy(t, h.NS)
	mentions(t, h.Policy("default allow\n"), "stop the program that owns")
	other, err := h.NewContainer()
	must(t, err)
	plug(t, h.RunDir, "POST", other.Path(), 5, "10.2.5.3/24") // the closed default network is no reason to refuse it
	pings(t, other, "10.2.5.2", soon)
	if r := h.Weave("policy", "clear"); r.RC != 0 || r.Stderr != "" {
		t.Errorf("want no warning without a policy: %v", r)
	}
	relent()
	eventually(t, soon, ask)

	relent = refusePolicy(t, onlySegment(t, h.RunDir))
	closed := make(chan error)
	go func() {
		var err error
		for end := time.Now().Add(soon); err == nil && time.Now().Before(end); {
			err = ask()
		}
		closed <- err
	}()
	mentions(t, h.Policy("default allow\n"), "segment 5")
	if <-closed == nil || ask() == nil {
		t.Error("the segment stays open")
	}
	pings(t, web, "10.2.1.2", soon)
	relent()
	eventually(t, settle, ask)

	relent = refusePolicy(t, onlySegment(t, h.RunDir)) // takes away the table in force, and nothing else changes
	eventually(t, soon, func() error {
		if ask() == nil {
			return errors.New("the segment stays open without its table")
		}
		return nil
	})
	relent()
	eventually(t, settle, ask)
}

func TestRefusedNetworkPolicies(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	c := newPodCluster(t)
	h := c.Hosts[0]
	denied := probe{c.end("z/c"), c.end("x/a"), 0, policytest.Services[0]}
	allowed := probe{c.end("x/a"), c.end("z/c"), 0, policytest.Services[0]}
	eventually(t, soon, func() error { return works(denied, true) })
	relent := refuseTable(t, h.NS, "bridge weave-ingress")
	p := policytest.Cases()[6].Policies[0] // denies all ingress to x/a
	c.api.Put(fmt.Sprintf(policyPath, p.Namespace, p.Name), p)
	eventually(t, soon, func() error { return works(denied, false) })
	mentions(t, h.Weave("policy", "test", "x/a", "z/c", "80"), "get no traffic")
	relent()
	eventually(t, soon, func() error { return works(allowed, true) })
	must(t, works(denied, false))

	refuseTable(t, h.NS, "bridge weave-ingress")
	eventually(t, soon, func() error { return works(allowed, false) })
	must(t, h.KillAll())
	userRun(t, h.Weave("launch", "--resume", "--allow-unenforced-policy"))
	must(t, awaitPod(h, "x", "a", c.end("x/a").Addrs[0]))
	eventually(t, soon, func() error { return works(allowed, true) })
	mentions(t, h.Weave("status"), "denied traffic may pass")
}
