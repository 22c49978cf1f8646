package netnstests

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// listedFlow is an element of `weave flows --json`.
type listedFlow struct {
	From, To                      struct{ Name, Host, Address string }
	Network, Proto, Verdict, Rule string
	Port, Line, Count, Bytes      int
}

func (f listedFlow) String() string {
	return strings.TrimSpace(fmt.Sprintf("%s %s %s/%d %s %s", f.From.Name, f.To.Name, f.Proto, f.Port, f.Verdict, f.Rule))
}

// flowsIn returns the flows in the output of `weave flows --json`, by their String. It adds up IPv4 and IPv6.
func flowsIn(t *testing.T, r lab.Result) map[string]listedFlow {
	t.Helper()
	var list []listedFlow
	if err := json.Unmarshal([]byte(r.Stdout), &list); err != nil || r.RC != 0 {
		t.Fatalf("%v: %v", err, r)
	}
	all := map[string]listedFlow{}
	for _, f := range list {
		f.Count, f.Bytes = f.Count+all[f.String()].Count, f.Bytes+all[f.String()].Bytes
		all[f.String()] = f
	}
	return all
}

// listsFlows checks that the flows of a command include some.
func listsFlows(t *testing.T, r lab.Result, want ...string) map[string]listedFlow {
	t.Helper()
	got := flowsIn(t, r)
	for _, text := range want {
		if _, ok := got[text]; !ok {
			t.Errorf("the flow %q is missing from %v", text, got)
		}
	}
	return got
}

// newFlowNet returns a network in whose outputs the parties have their own names, instead of the random ones of their namespaces.
func newFlowNet(t *testing.T, kinds string) *clientNet {
	t.Helper()
	n := newClientNet(t, kinds, "--ipalloc-range", "10.40.0.0/16")
	n.weave = func(host int, args ...string) lab.Result {
		r := n.gates[host-1].weave(args...)
		for name, p := range n.parties {
			was := p.ns.Name
			if strings.Trim(was, "0123456789") == "" && slices.Contains(args, "--json") { // a process ID may be part of any number
				was, name = `"`+was+`"`, `"`+name+`"`
			}
			r.Stdout, r.Stderr = strings.ReplaceAll(r.Stdout, was, name), strings.ReplaceAll(r.Stderr, was, name)
		}
		return r
	}
	return n
}

// statements returns the sorted statements of a policy, with single spaces.
func statements(policy string) (list []string) {
	for line := range strings.Lines(policy) {
		if words := strings.Fields(line); len(words) > 0 && words[0] != "#" {
			list = append(list, strings.Join(words, " "))
		}
	}
	slices.Sort(list)
	return list
}

// on returns the command weave of a host.
func (s *scene) on(host int) func(...string) lab.Result {
	return func(args ...string) lab.Result { return s.weave(host, args...) }
}

// during runs a command of weave, and calls traffic again and again until that has ended.
func during(weave func(...string) lab.Result, traffic func(), args ...string) lab.Result {
	done := make(chan lab.Result, 1)
	go func() { done <- weave(args...) }()
	for {
		select {
		case r := <-done:
			return r
		case <-time.After(100 * time.Millisecond):
			traffic()
		}
	}
}

// audit sets a policy with --audit on the first host, and waits until all hosts have it.
func (n *clientNet) audit(t *testing.T, text string) lab.Result {
	t.Helper()
	set := n.weave(1, "policy", "set", "--audit", policyFile(t, text))
	n.allHave(t, "policy status", "audit: nothing is denied", "default allow")
	return set
}

// allHave waits until a command's output contains one of some texts on every host.
func (n *clientNet) allHave(t *testing.T, command string, texts ...string) {
	t.Helper()
	for _, g := range n.gates {
		eventually(t, soon, func() error {
			if r := g.weave(strings.Fields(command)...); !slices.ContainsFunc(texts, func(s string) bool { return strings.Contains(r.Stdout, s) }) {
				return fmt.Errorf("host%d: want one of %q: %v", g.Index, texts, r)
			}
			return nil
		})
	}
}

// Flows lead to a policy, which is audited and then enforced. host1 and host2 are on the kernel path, and a user runs host3.
func TestFlows(t *testing.T) {
	area.In(t, area.Hosts, area.Kernel)
	t.Parallel()
	n := newFlowNet(t, "root root user")
	one, three := n.gates[0], n.gates[2]
	n.connect(t, three, "laptop")
	wanted := []string{"web1 web2 80", "web3 web2 80", "web1 web3 udp", "laptop web3 81", "laptop web1 icmp"}
	unwanted := []string{"web1 web2 81", "web3 web1 80", "laptop web3 udp"}
	n.pass(t, wanted...)

	// This connection is older than the watch. Its server has the higher port, and speaks first.
	listener := listens(t, n.parties["web3"].ns, ":65000")
	client, err := n.parties["web2"].ns.Dial(n.parties["web3"].ip+":65000", soon)
	must(t, err)
	defer client.Close()
	server, err := listener.Accept()
	must(t, err)
	defer server.Close()
	traffic := func() {
		n.pass(t, wanted...)
		_, err := server.Write(make([]byte, 1000))
		must(t, err, client.SetDeadline(time.Now().Add(soon)))
		_, err = io.ReadFull(client, make([]byte, 1000))
		must(t, err)
	}

	rounds := 0
	got := listsFlows(t, during(n.on(3), func() { rounds++; traffic() }, "flows", "--json", "--for", "4s"),
		"web1 web2 tcp/80 allowed", "web3 web2 tcp/80 allowed", "web1 web3 udp/90 allowed", "laptop web3 tcp/81 allowed",
		"laptop web1 icmp/0 allowed", "web2 web3 tcp/65000 allowed")
	if f, old := got["web1 web2 tcp/80 allowed"], got["web2 web3 tcp/65000 allowed"]; len(got) != 6 || f.Count == 0 || f.Count > 2*rounds+2 ||
		f.To.Host != "host2" || f.Network != "weave" || old.Count != 0 || old.Bytes < 1000 || old.Bytes > 1300*rounds {
		t.Errorf("after %d rounds, want six flows that are counted once: %#v", rounds, got)
	}

	suggested := during(n.on(1), traffic, "policy", "suggest", "--for", "4s")
	if !slices.Equal(statements(suggested.Stdout), statements(`
group laptop  client laptop
group web1    name web1
group web2    name web2
group web3    name web3

allow laptop    -> web1  icmp
allow laptop    -> web3  tcp 81
allow web1      -> web3  udp 90
allow web1,web3 -> web2  tcp 80
allow web2      -> web3  tcp 65000
default deny
`)) || suggested.Stderr != "" {
		t.Fatal(suggested)
	}
	eventually(t, soon, func() error {
		if r := n.Hosts[1].Run(t.Context(), nil, "", "nft", "list", "tables"); r.RC != 0 || strings.Contains(r.Stdout, "weave-flows") {
			return fmt.Errorf("want no counting without a watcher: %v", r)
		}
		return nil
	})

	if r := n.audit(t, suggested.Stdout); r.RC != 0 || r.Stderr != "" || n.weave(3, "policy", "show").Stdout != suggested.Stdout {
		t.Fatal(r, n.weave(3, "policy", "show"))
	}
	n.allHave(t, "status", "Audit: nothing is denied")
	traffic()
	n.pass(t, unwanted...)
	if got := listsFlows(t, n.weave(1, "flows", "--denied", "--json"), "web1 web2 tcp/81 would-deny default deny",
		"web3 web1 tcp/80 would-deny default deny", "laptop web3 udp/90 would-deny default deny"); len(got) != 3 {
		t.Errorf("want only those three flows: %v", got)
	}
	if r := n.weave(1, "policy", "test", "web1", "web2", "81"); r.RC != 0 || !strings.Contains(r.Stdout, "would be denied by default") {
		t.Error(r)
	}
	traces(t, n.on(1), "web1 web2 81", "none", "only audits its policy") // its ping is a fourth flow

	n.rule(t, "deny web3 -> web1\n"+suggested.Stdout)
	n.fail(t, unwanted...)
	got = listsFlows(t, during(n.on(1), traffic, "flows", "--json", "--for", "4s"), "web1 web2 tcp/81 denied default deny",
		"web3 web1 tcp/80 denied deny web3 -> web1", "laptop web3 udp/90 denied default deny", "web1 web2 tcp/80 allowed allow web1,web3 -> web2 tcp 80")
	if f := got["web3 web1 tcp/80 denied deny web3 -> web1"]; f.Line != 1 {
		t.Errorf("want line 1: %#v", f)
	}
	for filter, want := range map[string]int{"laptop": 2, "web1": 5, "web1 web3@host3": 2, "host2": 3, "--network weave": 7, "10.9.0.0/16": 0} {
		if got := flowsIn(t, n.weave(3, strings.Fields("flows --denied --json "+filter)...)); len(got) != want {
			t.Errorf("flows %s: want %d: %v", filter, want, got)
		}
	}
	refused(t, one.Host, 1, "invalid subnet", "flows", "10.0.0.0/99")
	refused(t, one.Host, 1, "did you mean weave?", "flows", "--network", "waeve")
	if r := n.weave(1, "flows", "--denied", "wbe1"); r.RC != 0 || !strings.Contains(r.Stderr, `nothing in the network is called "wbe1"`) {
		t.Error(r)
	}

	for _, g := range []*gate{one, three} { // a scan is sampled
		name := fmt.Sprint("scanner", g.Index)
		ns, _ := g.attach(t, "--name", name)
		n.parties[name] = party{ns: ns}
		target := net.ParseIP(n.parties[g.web].ip)
		_, _ = ns.Ping(target.String(), 56, 100*time.Millisecond) // resolves the address
		must(t, ns.Do(func() error {
			c, err := net.ListenUDP("udp4", nil)
			for port := 1000; err == nil && port < 21000; port++ {
				_, err = c.WriteToUDP(nil, &net.UDPAddr{IP: target, Port: port})
			}
			c.Close()
			return err
		}))
		r := n.weave(2, "flows", "--denied", "--follow", "--for", "500ms")
		if lines := strings.Count(r.Stdout, name); lines < 500 || lines > 5000 || !strings.Contains(r.Stdout, "denied      web3@host3 -> web1@host1 tcp/80") ||
			!strings.Contains(r.Stdout, "web1@host1 -> web2@host2 tcp/81") || !strings.Contains(r.Stderr, fmt.Sprintf("%s@host%d are sampled", name, g.Index)) {
			t.Errorf("want a sample of the scan beside the other denials, have %d lines of it and %q", lines, r.Stderr)
		}
	}

	began, restarted := time.Now(), false
	r := during(n.on(3), func() { // a list outlasts its daemon
		if n.pass(t, "web1 web2 80"); !restarted && time.Since(began) > 1500*time.Millisecond {
			three.does(t, "stop")
			three.launch(t)
			restarted = true
		}
	}, "flows", "--json", "--for", "4s", "web2")
	if listsFlows(t, r, "web1 web2 tcp/80 allowed allow web1,web3 -> web2 tcp 80"); !strings.Contains(r.Stderr, "weave stopped on this host") {
		t.Error(r)
	}
}

// A suggested policy keeps exported and imported services working, although the host's NAT changes their addresses.
func TestSuggestionForServices(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	s, hosts := openShop(t)
	bridged(t, hosts[0], true)
	traffic := func() {
		s.are(t, "8080", "near far", "")
		s.are(t, "8081", "outside near", "")
		s.are(t, "5432", "far", "")
	}
	traffic()
	suggested := during(hosts[1].Weave, traffic, "policy", "suggest", "--for", "2s")
	if r := hosts[0].Policy(suggested.Stdout); r.RC != 0 || r.Stderr != "" || strings.Count(suggested.Stdout, "\nallow") != 3 ||
		!slices.Contains(statements(suggested.Stdout), "group host1 peer host1 label weave.host") {
		t.Fatalf("want a rule each from near, far and the host:\n%s%v", suggested.Stdout, r)
	}
	s.are(t, "8080", "", "stranger")
	traffic()
}

// The labels for a project allow what its services accepted, on any host.
func TestSuggestedLabels(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := mesh(t, lab.Config{Hosts: 2}).Hosts
	start := func(host *lab.Host, project, service string) (*lab.Container, string) {
		c, err := host.NewContainer()
		must(t, err)
		labels := map[string]string{"com.docker.compose.project": project, "com.docker.compose.service": service}
		name := project + "-" + service + "-1"
		joins(t, host, map[string]any{"Container": c.Name, "Interface": "eth0", "Namespace": c.Path(), "Name": name, "Labels": labels, "Wait": settle})
		succeeds(t, h[0].Weave, "policy", "test", name, name)
		return c, strings.TrimSpace(run(t, host, "dns-lookup", name))
	}
	web, _ := start(h[0], "shop", "web")
	_, db := start(h[1], "shop", "db")
	proxy, _ := start(h[1], "edge", "proxy")
	bad(t, h[0].Weave("policy", "suggest", "--labels", "blog"), "(running: edge, shop)")
	bad(t, h[0].Weave("policy", "suggest", "--labels", "shop", "--label", "app"), "leave out --label")
	r := during(h[0].Weave, func() {
		pings(t, web, db, settle)
		pings(t, proxy, db, settle)
	}, "policy", "suggest", "--for", "2s", "--labels", "shop")
	const want = `
services:
  db:
    labels:
      weave.allow-from: edge/proxy,web icmp
  web:
    labels:
      weave.allow-from: none
`
	if !strings.HasSuffix(r.Stdout, want) || r.Stderr != "" {
		t.Errorf("want %s: %v", want, r)
	}
}

// A host of the previous release enforces the policy beside a draft, and no audited one.
func TestAuditBesideEarlierRelease(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	n := newFlowNet(t, "root "+previousRelease)
	n.rule(t, "allow * -> * tcp 80\ndefault deny\n")
	good(t, n.weave(1, "policy", "set", "--audit", policyFile(t, "allow * -> * tcp 81\ndefault deny\n")))
	n.allHave(t, "policy status", "version 2")
	n.fail(t, "web2 web1 81", "web1 web2 81")
	if r := n.weave(2, "policy", "test", "web2", "web1", "81"); r.RC != 2 {
		t.Errorf("want that host2 denies it too: %v", r)
	}
	n.wouldDeny(t, "web2 web1 80", "web2 web1 tcp/80 would-deny default deny")

	good(t, n.weave(1, "policy", "clear"))
	good(t, n.audit(t, "default deny\n"))
	n.pass(t, "web2 web1 81", "web1 web2 81")
	r := n.weave(1, "flows", "--denied", "--json")
	listsFlows(t, r, "web2 web1 tcp/81 would-deny default deny")
	if strings.Contains(r.Stderr, "host2") {
		t.Errorf("got a warning about host2, want its flows: %v", r)
	}
}
