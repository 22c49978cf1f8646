package firewall

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"testing"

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

// The tables of guards, pods, flows, Docker and Swarm load from a saved ruleset. A copy is not taken for the original.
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
	guarded := runtime.Attachment{Guarded: true, MAC: runtime.MAC{2, 0, 0, 0, 0, 1}, Addresses: []netip.Prefix{v4, v6}}
	guarded.Allowed, _ = runtime.AllowedBy(map[string]string{runtime.LabelAllow: "10.47.0.100 192.168.7.0/24 128.0.0.0/2 fd00:7::100 2001:db8::/35"})
	must(t, errors.Join(err, ProbePolicies(fw), fw.SetPodPolicy("egress", audit), fw.GuardAll([]runtime.Attachment{guarded}),
		fw.Forward([]runtime.Forwarding{{Proto: "tcp", At: long, Targets: []netip.AddrPort{long, long}}}),
		ProbeDockerNames(fw),
		SetVirtual(fw.ns, []runtime.VirtualService{{Address: v4.Addr(), Targets: []netip.Addr{v4.Addr(), v4.Addr().Next()}}}),
		fw.ns.Do(func() error { return SetApart("weave-apart", true) })))
	floods := fw.observerTable().Batch()
	observer.writeHooks(floods, []tally.Key{{From: v4.Addr(), To: v4.Addr(), Proto: 6, Port: 80}, {From: v6.Addr(), To: v6.Addr(), Proto: 6, Port: 80}})
	must(t, observer.commit(floods))

	saved := command(t, fw.ns, "", "list", "ruleset")
	if !strings.Contains(saved, `"`+guarded.Target.HostPort()+`" : jump`) {
		t.Error("the saved ruleset guards no port")
	}
	command(t, namespace(t), saved, "-f", "-")
	guards := fw.guardTable().Batch()
	fw.guardBatch(guards)
	intact := func(want bool) {
		t.Helper()
		policy, errPolicy := fw.policy.intact()
		guard, errGuard := nft.Intact(fw.ns, guards)
		if must(t, errors.Join(errPolicy, errGuard)); policy != want || guard != want {
			t.Errorf("the policy is intact: %v, and the guard: %v; want %v", policy, guard, want)
		}
	}
	for _, first := range []string{"", "flush ruleset\n"} {
		command(t, fw.ns, first+saved, "-f", "-")
		intact(false)
		must(t, fw.RepairRules())
		intact(true)
	}
}
