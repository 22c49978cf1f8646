package netnstests

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A stream between Docker's containers on two hosts skips both bridges, also under a policy, on exposed hosts and after a restart of the
// daemons. It crosses a bridge while tcpdump listens there or a rule limits frames, while no daemon runs, and with --no-flow-cache.
func TestDockerFlowCache(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "nft", "tcpdump")
	const size = 50 << 20
	ms := dockers(t, 2)
	one, two := ms[0], ms[1]
	good(t, one.Docker("run", "-d", "--net", "weave", "--name", "source", lab.ImageName))
	good(t, two.Docker("run", "-d", "--net", "weave", "--name", "sink", lab.ImageName, "nc", "-ll", "-p", "5000", "-e", "wc", "-c"))
	sink := addressIn(t, two, "weave", "sink")
	for _, m := range ms {
		good(t, m.Run("nft", "add table bridge t; add chain bridge t c { type filter hook forward priority -400; }; "+
			"add rule bridge t c tcp dport 5000 counter accept"))
	}
	before := make([]int, len(ms))
	skips := func(when string, want ...bool) {
		t.Helper()
		eventually(t, settle, func() error {
			r := one.Docker("exec", "source", "sh", "-c", fmt.Sprintf("dd if=/dev/zero bs=64k count=%d | nc -w 5 %s 5000", size>>16, sink))
			var skipped []bool
			for i, m := range ms {
				counted := regexp.MustCompile(`bytes (\d+)`).FindStringSubmatch(good(t, m.Run("nft", "list chain bridge t c")))
				crossed, _ := strconv.Atoi(counted[1])
				skipped, before[i] = append(skipped, crossed-before[i] < size), crossed
			}
			if strings.TrimSpace(r.Stdout) != strconv.Itoa(size) || fmt.Sprint(skipped) != fmt.Sprint(want) {
				return fmt.Errorf("%s: the stream skips the bridges: %v, want %v; %v", when, skipped, want, r)
			}
			return nil
		})
	}
	skips("at first", true, true)

	host, _, _ := strings.Cut(good(t, two.Weave("expose")), "\n")
	good(t, one.Weave("expose"))
	skips("exposed", true, true)
	turns := func(port string) { // the host sends a container's connection back into the network
		t.Helper()
		eventually(t, settle, func() error {
			if r := one.Docker("exec", "source", "sh", "-c", "dd if=/dev/zero bs=64k count=16 | nc -w 5 "+host+" "+port); strings.TrimSpace(r.Stdout) != "1048576" {
				return fmt.Errorf("through port %s of the host: %v", port, r)
			}
			return nil
		})
	}
	must(t, two.Host.Sysctl("net/bridge/bridge-nf-call-iptables", "1"))
	good(t, two.Weave("expose", "--publish", "5001:"+sink+":5000"))
	turns("5001")
	skips("beside a published port", true, true)
	good(t, two.Run("nft", "add table ip own; add chain ip own c { type nat hook prerouting priority -100; }; add rule ip own c tcp dport 5002 dnat to "+sink+":5000"))
	turns("5002")
	skips("beside the administrator's NAT", true, false)
	must(t, two.Host.Do(func() error { return netlink.ConntrackTableFlush(netlink.ConntrackTable) })) // closed connections stay for two minutes
	good(t, two.Run("nft", "delete table ip own"))

	good(t, one.Policy("group sink name sink\nallow * -> sink tcp 5000\ndefault deny\n"))
	skips("under a policy", true, true)
	shortJobs(t, one, sink)

	tcpdump, err := two.Serve("tcpdump", "tcpdump", "-i", "weave", "-w", "/dev/null", "arp")
	must(t, err)
	skips("beside tcpdump", true, false)
	tcpdump.Stop()

	good(t, two.Run("nft", "add rule bridge t c limit rate over 1/second udp dport 9 drop"))
	skips("beside a rule that limits", true, false)
	good(t, two.Run("nft", "flush chain bridge t c; add rule bridge t c tcp dport 5000 counter accept"))
	before[1] = 0

	good(t, one.Weave("stop"))
	skips("without a daemon", false, true)
	if rules := good(t, one.Run("nft", "list table inet weave")); strings.Contains(rules, "notrack") {
		t.Errorf("without a daemon, the exposed host hides bridged packets from new rules:\n%s", rules)
	}
	good(t, one.Weave("launch", "--no-flow-cache", two.Host.IP))
	skips("with --no-flow-cache", false, true)
	good(t, one.Weave("stop"))
	good(t, one.Weave("launch", two.Host.IP))
	skips("after a restart", true, true)
}

// shortJobs checks that containers which end at once, and pass their address on, have their own names in the flows. The policy must deny
// their connections to sink.
func shortJobs(t *testing.T, m *lab.Machine, sink string) {
	t.Helper()
	var want []string
	for _, port := range []string{"7001", "7002", "7003"} {
		// The first packet leaves once the sink's MAC address is known, which takes a while on a busy machine.
		job := fmt.Sprintf("nc %s %s & for i in $(busybox seq 200); do busybox usleep 50000; busybox grep -q '^%[1]s .*0x2' /proc/net/arp && break; done", sink, port)
		m.Docker("run", "--rm", "--net", "weave", "--name", "job"+port, lab.ImageName, "sh", "-c", job)
		want = append(want, fmt.Sprintf("job%s sink tcp/%[1]s denied default deny", port))
	}
	listsFlows(t, m.Weave("flows", "--denied", "--json"), want...)
}
