package netnstests

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// checked runs weave check and expects the exit code. Each want is "LEVEL TEXT" and must match a line of the output.
func checked(t *testing.T, h *lab.Host, code int, args []string, want ...string) {
	t.Helper()
	r := h.Weave(append([]string{"check"}, args...)...)
	if r.RC != code || r.Err != nil || r.Stderr != "" {
		t.Errorf("want code %d: %v", code, r)
	}
	lines := strings.Split(r.Stdout, "\n")
	for _, text := range want {
		level, text, _ := strings.Cut(text, " ")
		if !slices.ContainsFunc(lines, func(l string) bool { return strings.HasPrefix(l, level) && strings.Contains(l, text) }) {
			t.Errorf("no %s with %q in\n%s", level, text, r.Stdout)
		}
	}
}

// weave check reports problems on this host and on the path to others, before and after launch.
//
//	host1 (not launched) ═══ host2        host3: behind a firewall, nothing runs
func TestCheck(t *testing.T) {
	area.In(t, area.Hosts, area.Kernel)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 3, Plain: true})
	h1, h2, h3 := l.Hosts[0], l.Hosts[1], l.Hosts[2]
	launch(t, h2)
	checked(t, h1, 0, []string{h2.IP},
		"ok kernel: bridges, veth pairs and VXLAN work", "ok TUN:", "ok ports: TCP and UDP 6783 and UDP 6784 are free", "ok addresses: 10.32.0.0/12",
		"untried firewall: no rule", "ok 10.99.0.2: TCP 10.99.0.2:6783 answers", "ok 10.99.0.2: UDP 10.99.0.2:6783 answers", "ok 10.99.0.2: packets of 1500 bytes arrive whole")
	drop := "table inet f { chain in { type filter hook input priority 0; udp dport 6783 drop;\n}; }\n"
	if r := h2.Run(t.Context(), nil, drop, "nft", "-f", "-"); r.RC != 0 {
		t.Fatal(r)
	}
	checked(t, h1, 0, []string{h2.IP}, "ok 10.99.0.2: TCP", "warning 10.99.0.2: no answer from UDP 10.99.0.2:6783: allow it there")
	system(t, h2.NS, "nft", "delete", "table", "inet", "f")
	checked(t, h1, 1, []string{h3.IP}, "problem 10.99.0.3: nobody listens at TCP 10.99.0.3:6783", "problem 10.99.0.3: nobody listens at UDP")
	checked(t, h1, 1, []string{"10.99.0.99"}, "problem 10.99.0.99:")
	checked(t, h1, 1, []string{"10.98.0.1"}, "problem 10.98.0.1: no route leads to 10.98.0.1")

	system(t, h1.NS, "ip", "route", "add", "10.40.0.0/16", "dev", "eth0")
	listens(t, h1.NS, "0.0.0.0:6783")
	checked(t, h1, 1, nil, "problem ports: TCP port 6783: another program has it", "problem addresses: this host's route to 10.40.0.0/16 overlaps the range")
	checked(t, h1, 0, []string{"--port=7000", "--ipalloc-range=10.64.0.0/12"}, "ok ports: TCP and UDP 7000", "ok addresses: 10.64.0.0/12")

	// A firewall that drops by default, as distributions ship it.
	nft := func(rules string) {
		t.Helper()
		if r := h3.Run(t.Context(), nil, "flush ruleset; table inet filter { chain input { type filter hook input priority 0; policy drop;\n"+
			"ct state established,related accept; iifname lo accept; icmp type echo-request accept; "+rules+";\n}; }\n", "nft", "-f", "-"); r.RC != 0 {
			t.Fatal(r)
		}
	}
	nft("tcp dport 22 accept")
	checked(t, h3, 0, nil, "warning firewall: table inet filter, chain input: the firewall drops by default, and no rule allows TCP 6783")
	checked(t, h1, 1, []string{"--port=7000", "--ipalloc-range=", h3.IP + ":6783"}, "problem 10.99.0.3:6783: no answer from TCP")

	// With a running daemon, check examines that daemon and its peers.
	system(t, h3.NS, "nft", "flush", "ruleset")
	launch(t, h3, h2.IP)
	waitMesh(t, h2, h3)
	checked(t, h3, 0, nil, "ok ports: weave runs, and has port 6783", "ok firewall: packets between containers")
	eventually(t, settle, func() error { // it takes the daemon a moment to measure the path
		if r := h3.Weave("check"); r.RC != 0 || !strings.Contains(r.Stdout, "10.99.0.2: connected: frames go by UDP") {
			return fmt.Errorf("%v", r)
		}
		return nil
	})

	r := h2.Weave("check", "--json", h3.IP)
	var found []struct{ Level, Topic, Text string }
	if err := json.Unmarshal([]byte(r.Stdout), &found); err != nil || r.RC != 0 || len(found) < 8 || found[0].Topic != "kernel" || found[0].Level != "ok" {
		t.Errorf("%v: %v", err, r)
	}

	// The kernel path outlasts its daemon.
	onFast(t, h2, h3)
	run(t, h3, "stop")
	checked(t, h3, 0, nil, "warning daemon: weave is not running", "ok ports: TCP and UDP 6783 are free, and weave's kernel path has UDP 6784")
	refused(t, h1, 1, "invalid peer name", "check", "a b")
	refused(t, h1, 1, "invalid --ipalloc-range", "check", "--ipalloc-range=x")
}

// weave check leaves the host as it was, and names the encryption that daemons then use.
func TestCheckKernel(t *testing.T) { // serial: it compares the mounts, which all labs share
	area.In(t, area.Hosts, area.Kernel)
	needs(t, "nft")
	l := newLab(t, lab.Config{Hosts: 2})
	h1, h2 := l.Hosts[0], l.Hosts[1]
	state := func() string {
		const script = `ip -o link | cut -d: -f2; nft list ruleset; ip rule; ip xfrm state; ip xfrm policy; grep nsfs /proc/mounts
			cat /proc/sys/net/ipv4/ip_forward`
		return h1.Run(t.Context(), nil, "", "sh", "-c", script).Stdout
	}
	before := state()
	said := run(t, h1, "check")
	if after := state(); before == "" || after != before {
		t.Errorf("the host had\n%s\nand has\n%s", before, after)
	}
	for _, topic := range []string{"interfaces", "guard", "flow counts", "NAT"} { // other tests need these features too
		if strings.Contains(said, "  "+topic+": ") {
			t.Errorf("want no finding about %s:\n%s", topic, said)
		}
	}
	var want string
	for text, path := range map[string]string{
		"IPsec encrypts it": "shield=ipsec", "WireGuard encrypts it": "shield=wireguard", "encrypted traffic goes through user space": "no fastdp: encrypted, and here",
	} {
		if strings.Contains(said, "kernel path: "+text) {
			want = path
		}
	}
	if want == "" {
		t.Fatalf("nothing about the encryption of the kernel path:\n%s", said)
	}
	launch(t, h1, "--password", "a long password")
	launch(t, h2, "--password", "a long password", h1.IP)
	eventually(t, settle, func() error {
		if r := h1.Weave("status", "connections"); !strings.Contains(r.Stdout, want) {
			return fmt.Errorf("want %q after\n%s%v", want, said, r)
		}
		return nil
	})
}

// Probe packets find a small path MTU, both when it is reported and when large packets are silently dropped.
func TestCheckPath(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2, MTU: 1400})
	h1, h2 := l.Hosts[0], l.Hosts[1]
	launch(t, h2)
	checked(t, h1, 0, []string{h2.IP}, "warning 10.99.0.2: the path carries packets of 1400 bytes: launch all hosts with --mtu auto")
	if r := l.Under.Run(t.Context(), nil, "table bridge hole { chain f { type filter hook forward priority 0; ip length > 1300 drop;\n}; }\n", "nft", "-f", "-"); r.RC != 0 {
		t.Fatal(r)
	}
	system(t, h1.NS, "ip", "link", "set", "eth0", "mtu", "1500")
	system(t, h2.NS, "ip", "link", "set", "eth0", "mtu", "1500")
	checked(t, h1, 0, []string{h2.IP}, "warning 10.99.0.2: packets of 1500 bytes get lost on the way, small ones do not")
}

// weave check detects NAT before launch.
func TestCheckNAT(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	one, two := newLab(t, lab.Config{Hosts: 1}), newLab(t, lab.Config{Hosts: 1})
	wan, err := lab.NewWAN(one)
	must(t, err)
	t.Cleanup(func() { must(t, wan.Close()) })
	must(t, wan.Connect(one.Hosts[0], 1))
	must(t, wan.ConnectNAT(two.Hosts[0], 2))
	launch(t, one.Hosts[0])
	at := lab.WANAddress(1)
	checked(t, two.Hosts[0], 0, []string{at}, fmt.Sprintf("ok %s: UDP %[1]s:6783 answers, and sees this host as %s: it is behind NAT", at, lab.WANAddress(2)))
}

// weave check finds the rules that drop weave's ports, and no others.
func TestCheckFirewall(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	needs(t, "nft", "iptables-nft-restore", "iptables-legacy-restore")
	h := newLab(t, lab.Config{Hosts: 1, Plain: true}).Hosts[0]
	try := func(program, rules, want string) {
		t.Helper()
		if r := h.Run(t.Context(), nil, rules, "sh", "-c", program); r.RC != 0 {
			t.Fatal(r)
		}
		r := h.Weave("check")
		var got []string
		for line := range strings.Lines(r.Stdout) {
			if strings.Contains(line, " firewall: ") {
				got = append(got, line)
			}
		}
		level, text, _ := strings.Cut(want, " ")
		if len(got) != 1 || !strings.HasPrefix(got[0], level) || !strings.Contains(got[0], text) || (r.RC == 1) != (level == "problem") {
			t.Errorf("%s:\n%s\ngot %q and code %d, want %q", program, rules, got, r.RC, want)
		}
	}
	const (
		input = "type filter hook input priority 0; "
		shut  = input + `policy drop; ct state vmap { established: accept, related: accept, invalid: drop }; iif lo accept; `
	)
	for _, c := range [][2]string{
		{input + "tcp dport 22 accept; tcp dport 6783 counter drop", "problem table inet f, chain c, rule 2 (handle "},
		{input + "udp dport 6783 reject", "warning drops UDP 6783:"},
		{input + "iifname lo accept; meta l4proto { tcp, udp } th dport 6000-7000 drop", "problem drops TCP 6783 and UDP 6783 and UDP 6784:"},
		{input + "tcp dport { 22, 6700-6783 } ct state new drop", "problem drops TCP 6783:"},
		{input + "tcp dport != { 22, 80 } tcp flags syn drop", "problem drops TCP 6783:"},
		{input + "meta l4proto . th dport { udp . 6784, tcp . 22 } drop", "warning drops UDP 6784:"},
		{input + "tcp dport vmap { 22: accept, 6783: jump deny }", "problem chain deny, rule 1"},
		{input + "ip saddr 192.0.2.0/24 tcp dport 6783 drop", "warning drops TCP 6783 of some hosts"},
		{input + "meta nfproto ipv6 tcp dport 6783 drop", "warning drops TCP 6783 by IPv6:"},
		{"type filter hook output priority 0; tcp dport 6783 drop", "problem drops TCP 6783:"},
		{"type filter hook prerouting priority -300; tcp dport 6783 drop", "problem drops TCP 6783:"},
		{"type filter hook forward priority 0; tcp dport 6783 drop", "untried "},
		{input + "tcp dport 6783 accept; tcp dport 6783 drop", "untried "},
		{input + "tcp dport { 22, 6700-6782 } drop; ip saddr 192.0.2.1 drop; ct state invalid drop; iifname lo tcp dport 6783 drop", "untried "},
		{input + "meta l4proto tcp socket transparent 0 drop", "untried "},
		{input + "goto deny", "warning chain deny: the firewall drops by default"},
		{shut + "tcp dport 6783 accept", "warning no rule allows UDP 6783 and UDP 6784:"},
		{shut + "ip saddr 10.0.0.0/8 meta l4proto { tcp, udp } th dport { 6783, 6784 } accept; meta nfproto ipv6 accept", "untried "},
	} {
		try("nft -f -", "flush ruleset\ntable inet f {\nchain deny { drop; }\nchain c { "+c[0]+"\n}\n}\n", c[1])
	}
	try("nft -f -", "flush ruleset\ntable inet f { flags dormant\nchain c { "+input+"tcp dport 6783 drop\n}\n}\n", "untried ")
	for _, program := range []string{"iptables-nft-restore", "iptables-legacy-restore"} {
		system(t, h.NS, "nft", "flush", "ruleset")
		for _, c := range [][3]string{
			{"ACCEPT", `-A INPUT -p tcp --dport 6783 -m comment --comment "no -j ACCEPT" -j DROP`, "problem filter, chain INPUT, rule 1"},
			{"ACCEPT", "-A INPUT -i lo -j ACCEPT\n-A INPUT -m state --state ESTABLISHED -j ACCEPT\n-A INPUT -j own\n" +
				"-A own -p tcp --syn -m multiport --dports 22,6780:6790 -j REJECT", "problem chain own, rule 1"},
			{"ACCEPT", "-A OUTPUT -p udp --dport 6783:6784 -j DROP", "warning drops UDP 6783 and UDP 6784:"},
			{"ACCEPT", "-A INPUT -s 192.0.2.1 -p tcp --dport 6783 -j DROP", "warning drops TCP 6783 of some hosts"},
			{"ACCEPT", "-A INPUT -p tcp ! --dport 6783 -j DROP\n-A INPUT -p udp --dport 6783 -j LOG\n-A own -p udp --dport 6783 -j DROP", "untried "},
			{"DROP", "-A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT\n-A INPUT -p tcp --dport 16783 -j ACCEPT", "warning no rule allows TCP 6783"},
			{"DROP", "-A INPUT -p tcp --dport 6783 -m conntrack --ctstate NEW -j ACCEPT\n-A INPUT -p udp -m multiport --dports 6783,6784 -j ACCEPT", "untried "},
		} {
			try(program, "*filter\n:INPUT "+c[0]+" [0:0]\n:own - [0:0]\n"+c[1]+"\nCOMMIT\n", c[2])
		}
	}
}

// weave check finds a host that refuses the password, before and after launch.
func TestCheckPassword(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 4})
	h, shut, open := l.Hosts[0], l.Hosts[1], l.Hosts[2]
	launch(t, shut, "--password", "right")
	launch(t, open)
	checked(t, h, 0, []string{shut.IP}, "untried 10.99.0.2: it has a password")
	checked(t, h, 1, []string{"--password=wrong", shut.IP}, "problem 10.99.0.2: it refuses this host's password")
	checked(t, h, 1, []string{"--password=right", shut.IP, open.IP}, "ok 10.99.0.2: it accepts the password", "problem 10.99.0.3: it has no password")
	checked(t, open, 1, []string{shut.IP}, "problem 10.99.0.2: it refuses this host, which has no password")
	apart := l.Hosts[3]
	launch(t, apart, "--password", "right")
	checked(t, apart, 0, []string{shut.IP}, "untried 10.99.0.2: it has a password")

	userRun(t, h.Weave("launch", "--password", "wrong", shut.IP))
	eventually(t, settle, func() error {
		if r := h.Weave("check"); r.RC != 1 || !strings.Contains(r.Stdout, "problem  10.99.0.2: it refuses this host's password") {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
}
