package firewall

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
	"weave.example/weave/stack/tally"
)

// command runs nft in a namespace and returns its output.
func command(t *testing.T, ns *netns.NS, input string, args ...string) string {
	t.Helper()
	var out, errs bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "nft", args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input), &out, &errs
	if err := ns.Do(cmd.Run); errors.Is(err, exec.ErrNotFound) {
		skip.Because(t, err)
	} else if err != nil {
		t.Fatalf("nft %s: %v: %.2000s", args, err, &errs)
	}
	return out.String()
}

// The tables of guards, pods, labels, flows, Docker and Swarm load from a saved ruleset. A copy is not taken for the original.
func TestSavedTables(t *testing.T) {
	fw := host(t)
	fw.ObserveAfterNAT()
	observer, err := fw.Observe()
	must(t, err)
	defer observer.Close()
	v4, v6 := netip.MustParsePrefix("10.2.1.1/24"), netip.MustParsePrefix("fd11:2222:3333:4444:5555:6666:7777:8888/64")
	long := netip.AddrPortFrom(v6.Addr(), 65000)
	_, err = fw.SetExposed([]runtime.Exposure{{Prefix: v4, Masquerade: true}, {Prefix: v6, Masquerade: true}})
	subnets := runtime.Side{Dynamic: true}
	for i := range 5 {
		subnets.Nets = append(subnets.Nets, netip.MustParsePrefix(fmt.Sprintf("10.%d.0.0/24", i)), netip.MustParsePrefix(fmt.Sprintf("fd0%d::/64", i)))
	}
	audit := &runtime.Policy{
		Audit: true, Sides: []runtime.Side{subnets}, Members: [][]netip.Addr{{v4.Addr(), v6.Addr()}},
		Rules: []runtime.PolicyRule{{Text: "deny", Protos: []uint8{1, 47, 132}}},
	}
	labelled := probePolicy()
	labelled.Rules = slices.Concat(labelled.Rules, []runtime.PolicyRule{{Text: "the others", To: 1}}, labelled.Rules)
	labelled.Claimed = len(labelled.Rules)/2 + 1
	guarded := runtime.Attachment{Guarded: true, MAC: runtime.MAC{2, 0, 0, 0, 0, 1}, Addresses: []netip.Prefix{v4, v6}}
	guarded.Allowed, _ = runtime.AllowedBy(map[string]string{runtime.LabelAllow: "10.47.0.100 192.168.7.0/24 128.0.0.0/2 fd00:7::100 2001:db8::/35"})
	must(t, errors.Join(err, ProbePolicies(fw), fw.SetPodPolicy("egress", audit), fw.GuardAll([]runtime.Attachment{guarded}),
		fw.SetPolicy(labelled), SetFence(fw.ns, fullFence()),
		fw.Forward([]runtime.Forwarding{{Proto: "tcp", At: long, Targets: []netip.AddrPort{long, long}}}),
		ProbeDockerNames(fw),
		SetVirtual(fw.ns, []runtime.VirtualService{{Address: v4.Addr(), Targets: []netip.Addr{v4.Addr(), v4.Addr().Next()}}}),
		fw.ns.Do(func() error { return SetApart("weave-apart", true) })))
	observer.floods = []tally.Key{{From: v4.Addr(), To: v4.Addr(), Proto: 6, Port: 80}, {From: v6.Addr(), To: v6.Addr(), Proto: 6, Port: 80}}
	must(t, observer.write())

	saved := command(t, fw.ns, "", "list", "ruleset")
	if !strings.Contains(saved, `"`+guarded.Target.HostPort()+`" : jump`) {
		t.Error("the saved ruleset guards no port")
	}
	loaded := namespace(t)
	command(t, loaded, saved, "-f", "-")
	fence := func(ns *netns.NS) string { return command(t, ns, "", "list", "table", "inet", fenceTables[0].Name) }
	if diff := cmp.Diff(fence(fw.ns), fence(loaded)); diff != "" {
		t.Errorf("the fence changes when it is loaded (-saved +loaded):\n%s", diff)
	}
	checkNames(t, fw, saved)
	checkUnsaved(t, saved)
	guards := fw.guardTable().Batch()
	fw.guardBatch(guards)
	intact := func(want bool) {
		t.Helper()
		policy, errPolicy := fw.policy.intact()
		guard, errGuard := nft.Intact(fw.ns, guards)
		flows, errFlows := nft.Intact(fw.ns, observer.content())
		if must(t, errors.Join(errPolicy, errGuard, errFlows)); policy != want || guard != want || flows != want {
			t.Errorf("the policy is intact: %v, the guard: %v, and the flows: %v; want %v", policy, guard, flows, want)
		}
	}
	for _, first := range []string{"", "flush ruleset\n"} {
		command(t, fw.ns, first+saved, "-f", "-")
		intact(false)
		must(t, fw.RepairRules())
		intact(true)
	}
}

// fullFence returns a fence with every form of rule.
func fullFence() runtime.Fence {
	var nets []netip.Prefix
	for _, text := range []string{"10.32.0.0/12", "fd00:1::/64", "203.0.113.7/32", "255.0.0.0/8", "2001:db8::/35", "0.0.0.0/0", "::/0"} {
		nets = append(nets, netip.MustParsePrefix(text))
	}
	rules := []runtime.FenceRule{
		{Allow: true, To: nets[:5], Protos: []uint8{6, 17, 132}, Ports: []runtime.PortRange{{First: 443, Last: 443}, {First: 8000, Last: 8100}}},
		{To: nets[2:5], Protos: []uint8{1, 47}},
		{To: nets[5:]},
	}
	return runtime.Fence{Inside: nets[:2], Links: []string{"ethwe", "eth1"}, Label: rules, Policy: rules}
}

// checkNames checks that each table can be listed by its name, and that no name is a keyword of nft 0.9.8.
func checkNames(t *testing.T, fw *Firewall, saved string) {
	t.Helper()
	for line := range strings.Lines(command(t, fw.ns, "", "list", "tables")) {
		command(t, fw.ns, "", "list", line)
	}
	keywords, err := os.ReadFile("../../../netns-tests/testdata/nft-keywords.txt")
	must(t, err)
	for _, m := range regexp.MustCompile(`(?m)^\t?(?:table \w+|chain|set|map|counter) (\S+) \{`).FindAllStringSubmatch(saved, -1) {
		if slices.Contains(strings.Fields(string(keywords)), m[1]) {
			t.Errorf("nft 0.9.8 does not read %q", m[0])
		}
	}
}

// checkUnsaved pins the rules that are nft.Unsaved. The list may only shrink.
func checkUnsaved(t *testing.T, saved string) {
	t.Helper()
	want := map[string]int{
		"inet weave prerouting": 1, // the lookup of ports
		"inet weave output":     1,
	}
	for _, table := range []string{"bridge weave-policy", "bridge weave-ingress", "inet weave-ingress", "bridge weave-egress", "inet weave-egress"} {
		for _, f := range families {
			at := func(chain string) string { return table + " " + f.set(chain) }
			want[at("error")] = 6   // quoted packets
			want[at("pieces")] = 2  // later fragments
			want[at("cutting")] = 2 // first fragments
			want[at("allowed")] = 1 // an echo request
			want[at("answer")] = 1  // an echo reply
			want[at("first")] = 1   // an echo reply
			if table == "bridge weave-policy" {
				want[at("first")] += len(f.errorTypes) // quoted packets of hairpins
			}
		}
	}
	got := map[string]int{}
	var table, chain string
	for line := range strings.Lines(saved) {
		words := strings.Fields(line)
		switch {
		case strings.HasPrefix(line, "table "):
			table = words[1] + " " + words[2]
		case strings.HasPrefix(line, "\tchain "):
			chain = words[1]
		case strings.Contains(line, `"unsaved"`):
			got[table+" "+chain]++
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("the unsaved rules of each chain (-want +got):\n%s", diff)
	}
}

// A table with the same rules in another chain is not intact.
func TestOtherChainIsNotIntact(t *testing.T) {
	ns := namespace(t)
	with := func(chain string) *nft.Batch {
		b := clampTable.Batch()
		replaceInputChain(b, chain, clampRule(1300))
		return b
	}
	must(t, nft.Commit(ns, with("other")))
	if intact, err := nft.Intact(ns, with(clampChain)); intact || err != nil {
		t.Errorf("a table with another chain is intact: %v, %v", intact, err)
	}
}
