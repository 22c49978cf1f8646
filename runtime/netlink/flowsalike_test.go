package netlink

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/link"
	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/skip"
)

// sh runs a script in a namespace of the rig. PORT and SINK are the ports of its first and second container.
func (r *flowRig) sh(in *namespace, script string) (out string) {
	r.t.Helper()
	script = strings.NewReplacer("PORT", r.wanted[0].Target.HostPort(), "SINK", r.wanted[1].Target.HostPort()).Replace(script)
	must(r.t, in.Do(func() error {
		text, err := exec.Command("sh", "-ec", script).CombinedOutput()
		if out = string(text); err != nil {
			return fmt.Errorf("%s: %w: %s", script, err, text)
		}
		return nil
	}))
	return out
}

// watched starts the repair of the rules, as the daemon does.
func (r *flowRig) watched() {
	ctx, cancel := context.WithCancel(r.t.Context())
	done := make(chan error)
	go func() { done <- r.host.WatchRules(ctx) }()
	r.t.Cleanup(func() { cancel(); must(r.t, <-done) })
}

// settles waits until the cache is on or off.
func (r *flowRig) settles(on bool) {
	r.t.Helper()
	until(r.t, fmt.Sprintf("the cache is not switched to %v", on), func() bool {
		r.host.mu.Lock()
		defer r.host.mu.Unlock()
		return r.host.flows.cache == nil || (r.host.flows.off == "") == on
	})
}

// burst sends frames of one flow that differ in their ID and TCP flags, and returns which have arrived.
func (r *flowRig) burst() (arrived []int) {
	for i := range flowBurst {
		if r.arrives(changed(flowFrame(false, unix.IPPROTO_TCP, tcpACK|byte(i&1)<<3), 19, byte(i))) {
			arrived = append(arrived, i)
		}
	}
	return arrived
}

// needsBridgeFilter skips the test unless the machine has these programs and br_netfilter.
func needsBridgeFilter(t *testing.T, h *Host, programs ...string) {
	t.Helper()
	for _, name := range programs {
		if _, err := exec.LookPath(name); err != nil {
			skip.Because(t, err)
		}
	}
	if h.ns.SetSysctl("net/bridge/bridge-nf-call-iptables", "1") != nil {
		skip.Because(t, "this kernel has no br_netfilter")
	}
}

// Whatever users put on a container's interface, on its port or on the host acts alike with and without the cache.
func TestFlowsActAlike(t *testing.T) {
	chain := func(family, hook, rule string) string {
		return fmt.Sprintf("nft 'add table %s t; add chain %[1]s t c { type filter hook %s priority 0; }; add rule %[1]s t c %[3]s'", family, hook, rule)
	}
	mapped := func(family, rule string) string {
		far := "nft 'add table %s t; add chain %[1]s t far; add rule %[1]s t far tcp dport 80 numgen inc mod 2 == 1 drop'; "
		return fmt.Sprintf(far, family) + chain(family, "forward", rule)
	}
	const (
		half   = "tcp dport 80 numgen inc mod 2 == 1 drop"
		oddIDs = " protocol ip u32 match u8 1 1 at 5 action mirred egress redirect dev lo"
	)
	for _, c := range []struct {
		name, host, inside, show string
		on                       bool // the cache stays on
	}{
		{name: "rule by flow", host: chain("inet", "forward", "ip saddr 10.2.1.1 tcp dport { 80, 443 } counter accept"), on: true},
		{name: "iptables by flow", host: "iptables-nft -A FORWARD -p tcp -m multiport --dports 22,23 -m comment --comment no -j REJECT", on: true},
		{name: "limit elsewhere", host: "iptables-nft -A FORWARD -i eth+ -m limit --limit 1/hour -j ACCEPT", on: true},
		{name: "limit on the bridge", host: "iptables-nft -A FORWARD -i wea+ -m limit --limit 1/hour -j ACCEPT; iptables-nft -A FORWARD -o weave -p tcp -j DROP"},
		{name: "limit behind weave's rule", host: "iptables-nft -P FORWARD DROP; iptables-nft -A FORWARD -m limit --limit 1/hour -j ACCEPT", on: true},
		{name: "rule for a port of the bridge", host: chain("bridge", "forward", "iifname PORT "+half)},
		{name: "limit for the host", host: chain("inet", "input", "limit rate 1/second accept"), on: true},
		{name: "ingress qdisc", host: "tc qdisc add dev PORT ingress; tc qdisc del dev PORT ingress; tc qdisc add dev PORT clsact", on: true},
		{name: "egress filter", host: "tc qdisc add dev SINK clsact; tc filter add dev SINK egress" + oddIDs, on: true},
		{name: "filter inside", inside: "tc qdisc add dev ethwe ingress; tc filter add dev ethwe parent ffff:" + oddIDs, on: true},
		{name: "ingress filter", host: "tc qdisc add dev PORT ingress; tc filter add dev PORT parent ffff:" + oddIDs},
		{name: "netdev rule", host: chain("netdev", "ingress device PORT", half)},
		{name: "bridge rule", host: chain("bridge", "forward", half)},
		{name: "forward rule", host: chain("ip", "forward", half)},
		{name: "behind a map", host: mapped("ip", "tcp dport vmap { 80 : jump far }")},
		{name: "beside a map", host: mapped("ip", "tcp dport vmap { 80 : accept, 81 : drop }"), on: true},
		{name: "map of other interfaces", host: mapped("ip", "iifname vmap { eth0 : jump far }"), on: true},
		{name: "map of the bridge", host: mapped("ip", "oifname vmap { eth0 : drop, weave : goto far }")},
		{name: "map of prefixes", host: mapped("ip", `iifname vmap { "wea*" : jump far }`)},
		{name: "map of pairs", host: mapped("ip", "tcp dport . iifname vmap { 80 . weave : jump far }")},
		{name: "map of ports", host: mapped("bridge", "iifname vmap { PORT : jump far }")},
		{name: "quota", host: chain("inet", "postrouting", "tcp dport 80 quota over 2100 bytes drop")},
		{name: "flags", host: chain("inet", "prerouting", "tcp flags & psh == psh drop")},
		{name: "ID", host: chain("inet", "forward", "ip id > 9 drop")},
		{name: "counter", host: chain("inet", "forward", "tcp dport 80 counter"), show: "nft list chain inet t c"},
		{name: "iptables limit", host: "iptables-nft -N own; iptables-nft -A FORWARD -j own; iptables-nft -A own -m limit --limit 1/hour -j ACCEPT; iptables-nft -A own -j DROP"},
		{name: "iptables flags", host: "iptables-nft -A FORWARD -p tcp --tcp-flags PSH PSH -j DROP"},
	} {
		t.Run(c.name, func(t *testing.T) {
			outcome := map[bool]string{}
			for _, cached := range []bool{false, true} {
				r := flowRigWith(t, host(t), cached)
				needsBridgeFilter(t, r.host, "nft", "tc", "iptables-nft")
				r.watched()
				r.sh(r.host.ns, c.host)
				r.sh(inside(t, r.wanted[1].Target.Path), c.inside)
				if c.on {
					must(t, r.host.repairAllRules())
				}
				r.settles(c.on)
				r.crossed()
				outcome[cached] = fmt.Sprint(r.burst(), r.sh(r.host.ns, c.show))
				if n := r.crossed(); cached && c.on && n == flowBurst {
					t.Errorf("%d frames have crossed the bridge", n)
				}
			}
			if outcome[true] != outcome[false] {
				t.Errorf("with the cache: %s\nwithout: %s", outcome[true], outcome[false])
			}
		})
	}
}

// A flow to an open port does not open a closed one, however the rule names it.
func TestFlowsBesideClosedPorts(t *testing.T) {
	for _, rule := range []string{
		"iptables-nft -A FORWARD -p tcp --dport 81 -j DROP",
		"iptables-nft -N own; iptables-nft -A FORWARD -i weave -j own; iptables-nft -A own -p tcp -m multiport --dports 81,82 -j DROP",
		"nft 'add table inet t; add chain inet t c { type filter hook prerouting priority 0; }; add rule inet t c th dport { 81, 82 } drop'",
		"nft 'add table bridge t; add chain bridge t c { type filter hook forward priority 0; }; add rule bridge t c iifname PORT tcp dport 81 drop'",
	} {
		r := newFlowRig(t, host(t))
		needsBridgeFilter(t, r.host, "nft", "iptables-nft")
		r.sh(r.host.ns, rule)
		must(t, r.host.repairAllRules())
		if open := flowFrame(false, unix.IPPROTO_TCP, tcpACK); !r.skips(open) || r.arrives(changed(open, 37, 81)) {
			t.Errorf("%s: the open port is not cached, or the closed one is reached", rule)
		}
	}
}

// An exposed host tracks bridged packets only for rules that need it. The cache is off then.
func TestFlowsOnExposedHost(t *testing.T) {
	const (
		nat    = "nft 'add table inet t; add chain inet t c { type nat hook prerouting priority -100; }; add rule inet t c "
		dnat   = "iptables-nft -t nat -A PREROUTING -p tcp --dport 8080 "
		dnat6  = "ip6tables-nft -t nat -A PREROUTING -p tcp --dport 8080 "
		states = " -m conntrack --ctstate NEW -j DROP"
	)
	r := newFlowRig(t, host(t))
	needsBridgeFilter(t, r.host, "nft", "iptables-nft", "ip")
	r.sh(r.host.ns, "ip link set lo up; iptables-nft -t nat -A POSTROUTING -o nowhere -j MASQUERADE")
	stream(t, r.host.ns, r.host.ns, "127.0.0.1", 1) // the daemon notices tracking by its first connection
	expose(t, r.host, nil, "10.2.1.9/24", "fd00:1::9/64")
	for i, c := range []struct {
		rules   string
		tracked bool
	}{
		{"", false},
		{dnat + "-j DNAT --to 172.17.0.2:80", false},
		{dnat + "-j DNAT --to 10.2.1.2:80", true},
		{dnat + "-j DNAT --to 10.2.0.1-10.2.2.1", true},
		{dnat + "-j DNAT --to :80", true},
		{dnat + "-i eth0 -j DNAT --to 10.2.1.2:80", false},
		{dnat + "-j REDIRECT --to-ports 80", true},
		{dnat6 + "-j DNAT --to fd00:2::2", false},
		{dnat6 + "-j DNAT --to fd00:1::2", true},
		{nat + "tcp dport 8080 dnat ip to 172.17.0.2:80'", false},
		{nat + "tcp dport 8080 dnat ip to 10.2.1.2:80'", true},
		{nat + "tcp dport 8080 dnat ip6 to fd00:2::2'", false},
		{nat + "dnat ip to tcp dport map { 8080 : 10.2.1.2 }'", true},
		{"iptables-nft -A FORWARD -o docker0" + states, false},
		{"iptables-nft -A INPUT -p tcp" + states, false},
		{"iptables-nft -A FORWARD -p tcp" + states, true},
		{"iptables-nft -P FORWARD DROP; iptables-nft -A FORWARD" + states, false},
		{"iptables-nft -P FORWARD DROP; iptables-nft -N DOCKER-USER; iptables-nft -A FORWARD -j DOCKER-USER; iptables-nft -A DOCKER-USER -p tcp" + states, true},
		{"ip link set weave address 02:00:00:00:09:09", false},
	} {
		r.expire() // or the flow of the case before would keep tracking on
		r.sh(r.host.ns, "nft flush ruleset; "+c.rules)
		r.crossed = countCrossings(t, r.host)
		must(t, r.host.repairAllRules())
		port, host := 100+byte(i), hostMAC(t, r.host)
		flow := changed(flowFrame(false, unix.IPPROTO_UDP, 0), 37, port)
		flow = changed(flow, 38, 0, flowPacket-20, 0, 0) // a valid length, and no checksum
		skips := r.skips(flow)
		must(t, r.from.Send(r.link, changed(changed(flow, 0, host...), 33, 9)))
		isTracked := func(to string) bool {
			var flows []*vnl.ConntrackFlow
			must(t, r.host.ns.Do(func() (err error) {
				flows, err = vnl.ConntrackTableList(vnl.ConntrackTable, vnl.FAMILY_V4) // many kernels lack /proc/net/nf_conntrack
				return err
			}))
			return slices.ContainsFunc(flows, func(f *vnl.ConntrackFlow) bool {
				return f.Forward.DstIP.String() == to && f.Forward.SrcPort == 32768 && f.Forward.DstPort == uint16(port)
			})
		}
		until(t, c.rules+": a packet for the host is not tracked", func() bool { return isTracked("10.2.1.9") })
		if tracked := isTracked("10.2.1.99"); tracked != c.tracked || skips == c.tracked {
			t.Errorf("%s: a bridged flow is tracked: %v, want %v; it skips the bridge: %v", c.rules, tracked, c.tracked, skips)
		}
	}
}

func hostMAC(t *testing.T, h *Host) net.HardwareAddr {
	t.Helper()
	bridge, err := h.ns.LinkByName(h.cfg.Bridge)
	must(t, err)
	return bridge.Attrs().HardwareAddr
}

// TCP passes a host that drops invalid packets, whichever connections the host tracks.
func TestFlowsBesideTracking(t *testing.T) {
	for _, c := range []struct {
		name, to string
		exposed  []string
	}{{"not exposed", "10.2.1.2", nil}, {"link-local", "fe80::2", nil}, {"exposed", "10.2.1.2", []string{"10.2.1.9/24"}}} {
		t.Run(c.name, func(t *testing.T) {
			r := newFlowRig(t, host(t))
			needsBridgeFilter(t, r.host, "nft", "ip")
			bypassIptables(r.host.ns.NS)
			sink := inside(t, r.wanted[1].Target.Path)
			r.sh(r.from, "ip address add fe80::1/64 dev ethwe nodad")
			r.sh(sink, "ip address add fe80::2/64 dev ethwe nodad")
			r.sh(r.host.ns, "ip link set lo up; nft 'add table inet t; add chain inet t c { type filter hook forward priority 0; }; add rule inet t c ct state invalid drop'")
			stream(t, r.host.ns, r.host.ns, "127.0.0.1", 1) // the daemon notices tracking by its first connection
			expose(t, r.host, nil, c.exposed...)
			for _, family := range []string{"iptables", "ip6tables"} { // the kernel does not report this
				must(t, r.host.ns.SetSysctl("net/bridge/bridge-nf-call-"+family, "1"))
			}
			r.settles(c.exposed == nil)
			stream(t, r.from, sink, c.to, 20<<20)
		})
	}
}

// stream sends so many bytes by TCP.
func stream(t *testing.T, from, to *namespace, addr string, size int) {
	t.Helper()
	var l *net.TCPListener
	must(t, to.Do(func() (err error) {
		l, err = net.ListenTCP(map[bool]string{false: "tcp4", true: "tcp6"}[strings.Contains(addr, ":")], &net.TCPAddr{})
		return err
	}))
	defer l.Close()
	target := &net.TCPAddr{IP: net.ParseIP(addr), Port: l.Addr().(*net.TCPAddr).Port}
	if target.IP.IsLinkLocalUnicast() {
		dev, err := from.LinkByName("ethwe")
		must(t, err)
		target.Zone = fmt.Sprint(dev.Attrs().Index)
	}
	var out net.Conn
	must(t, from.Do(func() (err error) {
		out, err = net.DialTimeout("tcp", target.String(), timeout)
		return err
	}))
	defer out.Close()
	in, err := l.Accept()
	must(t, err)
	defer in.Close()
	go func() { _, _ = out.Write(make([]byte, size)) }() // the reader notices a failure
	must(t, in.SetDeadline(time.Now().Add(timeout)))
	if n, err := io.CopyN(io.Discard, in, int64(size)); err != nil {
		t.Fatalf("after %d bytes: %v", n, err)
	}
}

// idleProgram returns an eBPF program that leaves frames to the next one.
func idleProgram(t *testing.T) *ebpf.Program {
	t.Helper()
	p, err := ebpf.NewProgram(&ebpf.ProgramSpec{Type: ebpf.SchedCLS, Instructions: asm.Instructions{asm.Mov.Imm(asm.R0, -1), asm.Return()}})
	must(t, err)
	t.Cleanup(func() { p.Close() })
	return p
}

// The cache steps aside for another eBPF program on a port, and for a tc filter in a segment. It returns when they are gone.
func TestFlowsBesideFilters(t *testing.T) {
	h := segmentedHost(t, newNamespace(t), t.TempDir())
	r := newFlowRig(t, segment(t, h, 7))
	port, err := r.host.ns.LinkByName(r.wanted[0].Target.HostPort())
	must(t, err)
	addFilter(t, r, port, "theirs")
	r.settles(false)
	must(t, r.host.ns.QdiscDel(clsactOf(port)))
	r.settles(true)
	var theirs link.Link
	must(t, r.host.ns.Do(func() (err error) {
		theirs, err = link.AttachTCX(link.TCXOptions{Interface: port.Attrs().Index, Program: idleProgram(t), Attach: ebpf.AttachTCXIngress})
		return err
	}))
	for _, on := range []bool{false, true} {
		if h.CheckSegmentFlows(); r.skips(flowFrame(false, unix.IPPROTO_UDP, 0)) != on {
			t.Errorf("the flow skips the bridge: %v", !on)
		}
		must(t, theirs.Close())
	}
}

func clsactOf(port vnl.Link) vnl.Qdisc {
	return &vnl.Clsact{LinkIndex: port.Attrs().Index, Handle: vnl.MakeHandle(0xffff, 0), Parent: vnl.HANDLE_CLSACT}
}

// addFilter gives a port an eBPF filter for incoming frames.
func addFilter(t *testing.T, r *flowRig, port vnl.Link, name string) {
	t.Helper()
	if err := r.host.ns.QdiscAdd(clsactOf(port)); !errors.Is(err, unix.EEXIST) {
		must(t, err)
	}
	attrs := vnl.FilterAttrs{LinkIndex: port.Attrs().Index, Parent: vnl.HANDLE_MIN_INGRESS, Handle: 1, Protocol: unix.ETH_P_ALL}
	must(t, r.host.ns.FilterAdd(&vnl.BpfFilter{FilterAttrs: attrs, Fd: idleProgram(t).FD(), Name: name, DirectAction: true}))
}

// A host is outdated with a tc filter that has the cache's name, and not with that of another program.
func TestOutdatedByFilter(t *testing.T) {
	r := flowRigWith(t, host(t), false)
	for i, name := range []string{"theirs", "weave"} {
		port, err := r.host.ns.LinkByName(r.wanted[i].Target.HostPort())
		must(t, err)
		addFilter(t, r, port, name)
		if got := r.host.Outdated(); got != (name == "weave") {
			t.Errorf("with the filter %s, Outdated = %v", name, got)
		}
	}
}
