package netnstests

import (
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A join opens the running containers of a host with a policy only with --force, or once that policy is cleared.
func TestJoinOpensNoContainers(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 4}).Hosts
	member := h[0]
	for _, host := range h {
		launch(t, host, "--password=common")
	}
	const policy = "group db name db*\ndeny * -> db\ndefault allow\n"
	client, _ := attached(t, member, "10.2.0.1/24")
	db1, _ := attached(t, h[1], "--name=db1", "10.2.0.11/24")
	attached(t, h[2], "--name=db2", "10.2.0.12/24")
	attached(t, h[3], "--name=db3", "10.2.0.13/24")
	for _, host := range h[1:] {
		good(t, host.Policy(policy))
	}

	invitation := invitationOf(t, member)
	refuses := func(why string) {
		t.Helper()
		bad(t, h[1].Weave("join", invitation), why+", so this host's policy would no longer protect "+db1.Name)
		prints(t, onlyText(policy), h[1].Weave, "policy", "show")
		consistsOf(t, member)
	}
	refuses("the network has no policy")
	good(t, member.Weave("policy", "set", "--audit", policyFile(t, policy)))
	refuses("the network only audits its policy")
	good(t, member.Policy("deny * -> * udp 9\ndefault allow\n"))
	refuses("the network has another policy")
	good(t, member.Policy("# comments do not count\n"+policy))
	reports(t, h[1], "has joined", "join", invitation)

	run(t, member, "policy", "clear")
	good(t, h[2].Weave("join", "--force", invitationOf(t, member)))
	pings(t, client, "10.2.0.12", settle)

	const remedy = "would no longer protect its containers"
	mentions(t, h[3].Weave("connect", member.IP), remedy)
	good(t, h[3].Weave("restart"))
	prints(t, remedy, h[3].Weave, "status")
	prints(t, onlyText(policy), h[3].Weave, "policy", "show")
	if _, err := client.Ping("10.2.0.13", 56, 200*time.Millisecond); err == nil {
		t.Error("connect has opened db3")
	}
	attached(t, member) // the members go on meanwhile
	run(t, h[3], "policy", "clear")
	waitMesh(t, h...)
	pings(t, client, "10.2.0.13", settle)
}
