package netnstests

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"weave.example/weave/internal/testing/area"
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
