package netnstests

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// Without a range, no addresses are allocated, but explicit addresses still work.
//
//	c1 ── host1
func TestNoRange(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, h, "--ipalloc-range", "")
	c, err := h.NewContainer()
	must(t, err)
	refused(t, h, 1, "IP address allocation must be enabled to use 'net:'", "attach", c.Name)
	refused(t, h, 1, "IP address allocation must be enabled to use 'net:'", "attach", "net:10.32.0.0/16", c.Name)
	run(t, h, "attach", "10.2.1.1/24", c.Name)
	run(t, h, "detach", "10.2.1.1/24", c.Name)
	if r := h.Weave("prime"); r.RC != 4 {
		t.Errorf("prime: %v", r)
	}
	if out := run(t, h, "status"); strings.Contains(out, "ipam") {
		t.Errorf("status:\n%s", out)
	}
	refused(t, h, 1, "addresses are not allocated here", "ipam", "check")
}

// Invalid address options fail with Weave Net's error texts and change nothing.
//
//	c1 ── host1
func TestWrongAddresses(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	for _, s := range []struct {
		what string
		args []string
	}{
		{"--ipalloc-default-subnet specified without --ipalloc-range.", []string{"--ipalloc-range", "", "--ipalloc-default-subnet", "10.32.0.0/24"}},
		{"--ipalloc-init specified without --ipalloc-range.", []string{"--ipalloc-range=", "--ipalloc-init", "observer"}},
		{"Unable to parse --ipalloc-init: unknown mode: foo", []string{"--ipalloc-init", "foo"}},
		{"Unable to parse --ipalloc-init: bad consensus parameter", []string{"--ipalloc-init", "consensus=x"}},
		{"Unable to parse --ipalloc-init: seed mode requires peer name list", []string{"--ipalloc-init", "seed="}},
		{"Unable to parse --ipalloc-init: observer mode takes no parameter", []string{"--ipalloc-init", "observer=1"}},
		{"invalid --ipalloc-range", []string{"--ipalloc-range", "10.32.0.0"}},
		{"smaller than minimum size 4", []string{"--ipalloc-range", "10.32.0.0/31"}},
		{"bits after network prefix are not all zero", []string{"--ipalloc-range", "10.32.0.1/16"}},
		{"out of bounds", []string{"--ipalloc-default-subnet", "10.64.0.0/16"}},
		{"has to be a /64", []string{"--ipalloc-range-v6", "fd00::/48"}},
		{"invalid --reclaim-after", []string{"--reclaim-after", "1s"}},
	} {
		refused(t, h, 1, s.what, append([]string{"launch"}, s.args...)...)
	}
	launch(t, h)
	c, err := h.NewContainer()
	must(t, err)
	refused(t, h, 1, "invalid subnet - bits after network prefix are not all zero: 10.32.0.1/24", "attach", "net:10.32.0.1/24", c.Name)
	refused(t, h, 1, "invalid subnet - smaller than minimum size 4: 10.32.0.0/31", "attach", "net:10.32.0.0/31", c.Name)
	refused(t, h, 1, "range 10.64.0.0/24 out of bounds: 10.32.0.0/12", "attach", "net:10.64.0.0/24", c.Name)
	refused(t, h, 1, "invalid subnet", "attach", "net:x", c.Name)
	refused(t, h, 1, "Usage:", "rmpeer")
	refused(t, h, 1, "Usage:", "ipam")
	refused(t, h, 1, "Usage:", "prime", "x")
	if _, there := look(t, c.NS, "ethwe"); there {
		t.Error("a refused attach left ethwe behind")
	}
	if out := containersOf(run(t, h, "ps")); out != "" {
		t.Errorf("ps prints %q", out)
	}
	// A failed attach releases the addresses that it had already allocated.
	refused(t, h, 1, "out of bounds", "attach", "net:default", "net:10.64.0.0/24", c.Name)
	if _, ip := attached(t, h); ip != "10.32.0.1" {
		t.Errorf("the failure kept an address: %q", ip)
	}
}

// A range that overlaps a route of the host is refused if it is the default. An explicit range only causes a warning.
func TestOverlappingRange(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	must(t, h.AddAddr("eth0", "10.40.0.1/16"))
	refused(t, h, 1, "Network 10.32.0.0/12 overlaps with existing route 10.40.0.0/16 on host.\n"+
		"ERROR: Default --ipalloc-range 10.32.0.0/12 overlaps with existing route on host.\n"+
		"You must pick another range and set it on all hosts.", "launch")
	r := h.Weave("launch", "--ipalloc-range", "10.32.0.0/12")
	if r.RC != 0 || !strings.Contains(r.Stderr, "WARNING: Specified --ipalloc-range 10.32.0.0/12 overlaps with existing route on host.") {
		t.Errorf("launch: %v", r)
	}
}

// A VPN's catch-all routes do not count as overlapping the range: neither two /1 routes (OpenVPN) nor a default route in a separate table
// (wg-quick). A specific network behind the VPN does count, even if it is only in that table.
func TestLaunchBesideVPN(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	for _, command := range []string{
		"tuntap add tun0 mode tun", "address add 10.8.0.2/24 dev tun0", "link set tun0 up", "route add 0.0.0.0/1 dev tun0", "route add 128.0.0.0/1 dev tun0",
		"rule add not fwmark 51820 lookup 51820", "route add default dev tun0 table 51820",
		"rule add from 10.8.0.2 lookup 99", "route add 10.0.0.0/8 dev tun0 table 99", // applies only to packets from the VPN's address
	} {
		system(t, h.NS, append([]string{"ip"}, strings.Fields(command)...)...)
	}
	launch(t, h)
	if warnings := h.Weave("expose"); warnings.RC != 0 || warnings.Stderr != "" {
		t.Errorf("expose: %v", warnings)
	}
	run(t, h, "reset")
	system(t, h.NS, "ip", "route", "add", "10.32.0.0/16", "dev", "tun0", "table", "51820")
	refused(t, h, 1, "Network 10.32.0.0/12 overlaps with existing route 10.32.0.0/16 on host.", "launch")
}

// A command that has to wait says what it waits for, and gives up after --wait.
//
//	host1 (of three, of which two do not exist)
func TestWaitingSaysWhy(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, h, "--ipalloc-init", "consensus=3")
	c, err := h.NewContainer()
	must(t, err)
	began := time.Now()
	r := h.Weave("attach", "--wait", "5s", c.Name)
	if took := time.Since(began); r.RC != 1 || took < 4*time.Second || took > 10*time.Second {
		t.Errorf("after %v: %v", took, r)
	}
	if !strings.Contains(r.Stderr, "waiting: ") || !strings.Contains(r.Stderr, "2 of them are needed, 1 have answered") || !strings.Contains(r.Stderr, "gave up after 5s") {
		t.Errorf("it says %q", r.Stderr)
	}
	if out := run(t, h, "report", "-f", "{{.IPAM.PendingAllocates}}"); out != "[]" {
		t.Errorf("it still waits: %s", out)
	}
	if out := run(t, h, "status"); !strings.Contains(out, "Status: awaiting consensus (quorum: 2, known: 1)\n") {
		t.Errorf("status:\n%s", out)
	}
	if out := warned(t, h, "has no address in", "detach", c.Name); out != "\n" { // detach never waits
		t.Errorf("detach printed %q", out)
	}
}

// The first commands are typed on host1 before weave runs on host2, and then on host2. host3 gives up on a host that refuses it.
//
//	host1 ──► host2 ◄──X── host3 (with a password)
func TestFirstCommandsHostByHost(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 3}).Hosts
	target := h[1].IP
	// waits begins to expose a host, and returns once its status has the advice. The function waits for the command's end.
	waits := func(on *lab.Host, advice string) (ends func()) {
		t.Helper()
		done := make(chan lab.Result, 1)
		go func() { done <- on.Weave("expose") }()
		matches(t, on, nil, regexp.QuoteMeta(target+advice+". To go on alone, run 'weave forget "+target+"'\n"))
		return func() {
			t.Helper()
			select {
			case r := <-done:
				if r.RC != 0 {
					t.Errorf("on host%d: %v", on.Index, r)
				}
			case <-time.After(settle):
				t.Fatalf("host%d still waits: %v", on.Index, on.Weave("status"))
			}
		}
	}
	launch(t, h[0])
	run(t, h[0], "connect", target)
	ends := waits(h[0], " does not answer: run 'weave launch' there, and open its port 6783")

	launch(t, h[1])
	for _, self := range []string{target, target + ":6783", "localhost", "127.0.1.1"} {
		warned(t, h[1], self+" is this host itself: 'weave connect "+self+"' belongs on the other host", "connect", self)
	}
	if out := run(t, h[1], "status", "targets"); out != "" {
		t.Errorf("host2 has the targets %q", out)
	}
	second := strings.TrimSpace(run(t, h[1], "expose"))
	ends()
	pingsFrom(t, h[0].NS, second, settle)

	launch(t, h[2], "--password", "another")
	h[2].Weave("connect", target) // it warns of the refusal
	ends = waits(h[2], " refuses this host's password: run 'weave connect "+target+"' here, which says what to run there")
	run(t, h[2], "forget", target)
	ends()
}
