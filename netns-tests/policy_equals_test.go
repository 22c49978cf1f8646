package netnstests

import (
	"regexp"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// Hosts that have met before are equals. A later clear spares an unrelated policy, and an overruled policy can be shown.
func TestPoliciesOfEquals(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	policiesOfEquals(t, "")
}

func TestPoliciesOfEqualsBesidePreviousRelease(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	policiesOfEquals(t, releaseBinary(t, previousRelease))
}

// An audit on a host that is cut off lifts no policy that it has missed, whether their histories are related or not.
func TestAuditLiftsNoMissedPolicy(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	auditApart(t, "")
}

func TestAuditLiftsNoPolicyOfPreviousRelease(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	auditApart(t, releaseBinary(t, previousRelease))
}

func auditApart(t *testing.T, firstBin string) {
	l := newLab(t, lab.Config{Hosts: 2})
	one := l.Hosts[0]
	two := l.Hosts[1]
	one.Bin = firstBin
	launch(t, one)
	launch(t, two, one.IP)
	apart := func(missed string, before ...[]string) {
		waitMesh(t, one, two)
		run(t, two, "stop")
		good(t, one.Policy(missed))
		run(t, one, "stop")
		launch(t, two)
		for _, command := range before {
			good(t, two.Weave(command...))
		}
		good(t, two.Weave("policy", "set", "--audit", policyFile(t, trialPolicy)))
		launch(t, one, two.IP)
		allPrint(t, l.Hosts, onlyText(missed), "policy", "show")
		prints(t, "was overruled", two.Weave, "status")
		if regexp.MustCompile(`overruled="[^"]*\(host1\)`).MatchString(one.Log()) {
			t.Errorf("host1 has lost its policy for a moment:\n%s", one.Log())
		}
	}
	apart(productionPolicy, []string{"policy", "clear"})
	apart("# second\n" + productionPolicy)
}

func policiesOfEquals(t *testing.T, firstBin string) {
	l := newLab(t, lab.Config{Hosts: 2})
	one := l.Hosts[0]
	two := l.Hosts[1]
	one.Bin = firstBin
	launch(t, one)
	launch(t, two, one.IP)
	apart := func(text string) {
		waitMesh(t, one, two)
		run(t, two, "stop")
		good(t, one.Policy(text))
		run(t, one, "stop")
		launch(t, two)
		good(t, two.Policy(trialPolicy))
		good(t, two.Weave("policy", "clear"))
		launch(t, one, two.IP)
	}
	apart(productionPolicy)
	allPrint(t, l.Hosts, onlyText(productionPolicy), "policy", "show")
	noneMentions(t, l.Hosts, "overruled", "status")
	bad(t, two.Weave("policy", "undo"), "does not know the policy before")
	if strings.Contains(one.Log(), "was overruled") {
		t.Error("host1 has lost its policy for a moment")
	}

	const lost = "# second\n" + productionPolicy
	apart(lost) // now they have a common history
	allPrint(t, l.Hosts, "^$", "policy", "show")
	prints(t, `(?s)was overruled.*policy show --overruled.*weave policy clear`, two.Weave, "status")
	run(t, two, "stop")
	launch(t, two, one.IP)
	prints(t, onlyText(lost), two.Weave, "policy", "show", "--overruled")
	good(t, two.Weave("policy", "clear"))
	noneMentions(t, l.Hosts, "overruled", "status")
	bad(t, two.Weave("policy", "show", "--overruled"), "no overruled policy")
}
