package netnstests

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// policyFile returns the path of a new file with a policy.
func policyFile(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "policy")
	must(t, os.WriteFile(file, []byte(text), 0o644))
	return file
}

// wouldDeny makes a connection that passes, until the first host lists a flow among the denials.
func (n *clientNet) wouldDeny(t *testing.T, connection, flow string) {
	t.Helper()
	eventually(t, soon, func() error {
		n.pass(t, connection)
		got := flowsIn(t, n.weave(1, "flows", "--denied", "--json"))
		if _, listed := got[flow]; !listed {
			return fmt.Errorf("the flow %q is missing from %v", flow, got)
		}
		return nil
	})
}

// A draft is audited while the policy holds. Each connection stays on one host, so that both root's and a user's must judge alone.
func TestPolicyDraft(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	n := newFlowNet(t, "root user")
	for _, g := range n.gates {
		name := fmt.Sprint("app", g.Index)
		ns, ip := g.attach(t, "--name", name)
		n.parties[name] = party{ns: ns, ip: ip}
	}
	const enforced = "deny * -> * tcp 81\ndefault allow\n"
	const draft = "group web name web*\nallow * -> * tcp 81\ndeny * -> web tcp 80\ndefault allow\n"
	n.rule(t, enforced)
	good(t, n.weave(1, "policy", "set", "--audit", policyFile(t, "default deny\n")))
	r := n.weave(1, "policy", "set", "--audit", policyFile(t, draft))
	if want := "WARNING: the enforced policy stays in force; 'weave flows --denied' lists what this draft would deny in addition\n"; r.Stderr != want {
		t.Errorf("want only %q: %v", want, r)
	}
	n.gates[1].does(t, "stop")
	n.gates[1].launch(t)
	for _, g := range n.gates {
		ends := fmt.Sprintf("app%d web%[1]d", g.Index)
		n.wouldDeny(t, ends+" 80", ends+" tcp/80 would-deny deny * -> web tcp 80")
		n.fail(t, ends+" 81")
		n.pass(t, ends+" udp")
		prints(t, onlyText(enforced), g.weave, "policy", "show")
		prints(t, onlyText(draft), g.weave, "policy", "show", "--draft")
		prints(t, "Audit: the policy is enforced", g.weave, "status")
		prints(t, "would be denied by line 3", g.weave, "policy", "test", g.web, g.web, "80")
	}
	got := listsFlows(t, n.weave(2, "flows", "--denied", "--json"), "app1 web1 tcp/81 denied deny * -> * tcp 81", "app2 web2 tcp/81 denied deny * -> * tcp 81")
	if len(got) != 4 {
		t.Errorf("want two denials of the policy and two of the draft: %v", got)
	}

	good(t, n.gates[0].Policy(draft))
	n.fail(t, "app1 web1 80", "app2 web2 80")
	n.pass(t, "app1 web1 81", "app2 web2 81")
	prints(t, "^$", n.on(2), "policy", "show", "--draft")
	eventually(t, soon, func() error {
		if r := n.Hosts[0].Run(t.Context(), nil, "", "nft", "list", "table", "bridge", "weave-flows"); r.RC == 0 {
			return fmt.Errorf("want no counting without a draft: %v", r)
		}
		return nil
	})
}

// One project's policy cuts off another's services, on any host. The command says so, and a dry run says so beforehand.
func TestPolicySetSaysWhatChanges(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := mesh(t, lab.Config{Hosts: 2}).Hosts
	start := func(host *lab.Host, name, project, service string) {
		c, err := host.NewContainer()
		must(t, err)
		labels := map[string]string{"com.docker.compose.project": project, "com.docker.compose.service": service}
		joins(t, host, map[string]any{"Container": c.Name, "Interface": "eth0", "Namespace": c.Path(), "Name": name, "Labels": labels, "Wait": settle})
		succeeds(t, h[0].Weave, "policy", "test", name, name)
	}
	start(h[0], "web", "shop", "web")
	start(h[0], "db", "shop", "db")
	start(h[0], "etcd1", "infra", "etcd")
	start(h[1], "etcd2", "infra", "etcd")
	says := func(r lab.Result, want string) {
		t.Helper()
		if r.RC != 0 || r.Stdout != want {
			t.Errorf("want %q: %v", want, r)
		}
	}
	const infra = "group etcd name etcd*\nallow etcd -> etcd tcp 2380\ndefault deny\n"
	const shop = "group web name web\ngroup db name db\nallow web -> db tcp 5432 # orders\nallow * -> * icmp\ndefault deny\n"
	const difference = "- group etcd name etcd*\n- allow etcd -> etcd tcp 2380\n" +
		"+ group web name web\n+ group db name db\n+ allow web -> db tcp 5432\n+ allow * -> * icmp\n"
	says(h[0].Policy(infra), "no policy was enforced before\n"+
		"lost all incoming connections: shop/db, shop/web\nlost all outgoing connections: shop/db, shop/web\n")
	says(h[0].Policy(infra), "the statements are those of the enforced policy\n")

	status := run(t, h[0], "policy", "status")
	says(h[0].Weave("policy", "set", "--dry-run", policyFile(t, shop)), difference+
		"would lose all incoming connections: infra/etcd\nwould lose all outgoing connections: infra/etcd\n")
	warned(t, h[0], "nothing that runs is in group g", "policy", "set", "--dry-run", "--audit", policyFile(t, "group g name typo\n"+shop))
	refused(t, h[0], 1, "line 1: unknown word", "policy", "set", "--dry-run", policyFile(t, "grup\n"))
	if version, _, _ := strings.Cut(status, "\n"); !strings.HasPrefix(run(t, h[0], "policy", "status"), version) {
		t.Errorf("a dry run has replaced %s", version)
	}
	says(h[0].Policy(shop), difference+"lost all incoming connections: infra/etcd\nlost all outgoing connections: infra/etcd\n")

	// Only db is left without any way out.
	const outside = "allow web -> 203.0.113.7 tcp 443\ndeny * -> 0.0.0.0/0 udp\ndeny web,db -> 0.0.0.0/0\n"
	closing := strings.Replace(shop, "default", outside+"default", 1)
	mentions(t, h[0].Weave("policy", "set", "--dry-run", policyFile(t, closing)), "\nwould lose all connections to the outside: shop/db\n")
	mentions(t, h[0].Policy(closing), "\nlost all connections to the outside: shop/db\n")
	says(h[0].Policy(closing), "the statements are those of the enforced policy\n")
}
