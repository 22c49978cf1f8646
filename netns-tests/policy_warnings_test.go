package netnstests

import (
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A new policy causes warnings about its shadowed rules and mistyped values, and no others.
func TestPolicyWarnings(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := mesh(t, lab.Config{Hosts: 2}).Hosts[0]
	attached(t, h, "--name", "web1")
	attached(t, h, "--name", "web2")
	for text, want := range map[string]string{
		"group w name web1,web2,w*\ngroup w subnet 192.0.2.0/24\ndeny w -> w tcp 22\nallow w -> *": "",
		"group w name web1\ngroup w peer host2":                                                    "",
		"group w name web1,web1-*":                                                                 "",
		"group w name web1,wbe2":                                                                   `name "wbe2" in group w matches nothing that runs; did you mean "web2"?`,
		"group w name web1,web2,web3":                                                              `name "web3" in group w matches nothing that runs` + "\n",
		"group w name web1\ngroup w label tire=front":                                              `label "tire=front" in group w matches nothing that runs`,
		"group w name db":                                                                          "nothing that runs is in group w: unless its containers are stopped",
		"group w name web1\nallow * -> w\ndeny w -> w tcp 22":                                      "line 3: 'deny w -> w tcp 22' is shadowed by line 2, 'allow * -> w'",
	} {
		r := h.Policy(text + "\ndefault deny\n")
		if r.RC != 0 || !strings.Contains(r.Stderr, want) || strings.Count(r.Stderr, "WARNING") != min(len(want), 1) {
			t.Errorf("%s: %v, want %s", text, r, want)
		}
	}
}
