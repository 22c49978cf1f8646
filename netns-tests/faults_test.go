package netnstests

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// With 5 % packet loss in both directions, a TCP transfer arrives intact:
//
//	c1 ── host1 ══5%══ host2 ── c2
func TestLoss(t *testing.T) {
	area.In(t, area.Hosts, area.Race)
	t.Parallel()
	p := newPair(t, lab.Config{Plain: true}, "--no-fastdp")
	for _, h := range p.Hosts {
		must(t, h.Loss(5))
	}
	done, err := lab.Transfer(p.c1.NS, p.c2.NS, "10.2.1.2:5001", 4<<20, 2*time.Minute)
	must(t, err)
	t.Logf("transfer at 5 %% loss: %.1f Mb/s", done.Gbps()*1000)
}

// With 20 % packet loss in both directions, traffic is slow but the hosts keep the path:
//
//	c1 ── host1 ══20%══ host2 ── c2
func TestHeavyLoss(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	p := newPair(t, lab.Config{Plain: true}, "--no-fastdp")
	for _, h := range p.Hosts {
		must(t, h.Loss(20))
	}
	// The containers' TCP must keep trying. After a lost SYN-ACK it measures a round trip of a second or more, and four or five losses in
	// a row would double its timeout beyond the test's.
	for _, ns := range []*lab.NS{p.c1.NS, p.c2.NS} {
		err := ns.Sysctl("net/ipv4/tcp_rto_max_ms", "1000")
		if errors.Is(err, fs.ErrNotExist) { // an older kernel
			err = ns.Sysctl("net/ipv4/tcp_thin_linear_timeouts", "1")
		}
		must(t, err)
	}
	tcp := hold(t, p.c1.NS, p.c2.NS, "10.2.1.2:7")
	for range 10 {
		tcp.asks(t, time.Minute)
	}
	shows(t, p.Hosts[0], settle, "(host2)", "direct", "loss=")
}

// Two hosts with a round-trip time of 200 ms, as between continents:
//
//	c1 ── host1 ══100 ms══ host2 ── c2
func TestLatency(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := usersLab(t, "--hosts 2")
	l.do("link h1 h2 --delay 100ms")
	l.do("exec h1 sh -ec 'weave stop; weave launch --no-fastdp --runtime=none h2'")
	c1, c2 := l.idle("weave lab exec h1 weave run --addr 10.2.1.1/24 --"), l.idle("weave lab exec h2 weave run --addr 10.2.1.2/24 --")
	eventually(t, settle, func() error {
		took, err := c1.Ping("10.2.1.2", 56, time.Second)
		if err == nil && took < 200*time.Millisecond {
			return fmt.Errorf("a ping took only %v", took)
		}
		return err
	})
	l.until("weave lab exec h1 weave status connections | grep 'sleeve.*(h2).* direct .* rtt=2[0-9][0-9]'")
	tcp := hold(t, c1.NS, c2.NS, "10.2.1.2:7")
	for range 5 {
		tcp.asks(t, settle)
	}
	done, err := lab.Transfer(c1.NS, c2.NS, "10.2.1.2:5001", 4<<20, time.Minute)
	must(t, err)
	t.Logf("transfer at 200 ms: %.3f Gb/s", done.Gbps())
}

// The underlay's MTU is 1,400 bytes, which must include weave's overhead. Containers can still use their MTU of 1,376:
//
//	c1 ── host1 ══1400══ host2 ── c2
func TestSmallUnderlay(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	for _, c := range []struct {
		what string
		set  func(*lab.Lab) error
	}{
		{"both links", func(l *lab.Lab) error {
			if err := l.Hosts[0].SetMTU(1400); err != nil {
				return err
			}
			return l.Hosts[1].SetMTU(1400)
		}},
		{"one link", func(l *lab.Lab) error { return l.Hosts[1].SetMTU(1400) }},
		{"black hole", func(l *lab.Lab) error { return l.Hosts[1].BlackHole(1400) }},
	} {
		t.Run(c.what+" before", func(t *testing.T) {
			l := newLab(t, lab.Config{Hosts: 2, Plain: true})
			must(t, c.set(l))
			launch(t, l.Hosts[0], "--no-fastdp")
			launch(t, l.Hosts[1], l.Hosts[0].IP, "--no-fastdp")
			waitMesh(t, l.Hosts...)
			fullSize(t, joinPair(t, l))
		})
		t.Run(c.what+" later", func(t *testing.T) {
			p := newPair(t, lab.Config{Plain: true}, "--no-fastdp")
			fullSize(t, p)
			must(t, c.set(p.Lab))
			fullSize(t, p)
		})
	}
}

// fullSize checks that packets of ethwe's full MTU pass and that TCP transfers work.
func fullSize(t *testing.T, p pair) {
	t.Helper()
	for i, d := range p.both() {
		eventually(t, settle, func() error {
			_, err := d[0].Ping(fmt.Sprintf("10.2.1.%d", 2-i), overlayMTU-28, 500*time.Millisecond)
			return err
		})
	}
	u, err := p.c2.EchoUDP("10.2.1.2:8")
	must(t, err)
	defer u.Close()
	must(t, p.c1.AskUDP("10.2.1.2:8", bytes.Repeat([]byte{'u'}, overlayMTU-28), soon))
	for i, d := range p.both() {
		done, err := lab.Transfer(d[0].NS, d[1].NS, fmt.Sprintf("10.2.1.%d:5001", 2-i), 16<<20, time.Minute)
		must(t, err)
		t.Logf("transfer: %.2f Gb/s", done.Gbps())
	}
}

// The network is partitioned and heals:
//
//	c1 ── host1 ═══ host2 ── c2   |   host3 ── c3
func TestPartitionAndHeal(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := mesh(t, lab.Config{Hosts: 3})
	h := l.Hosts
	var c []*lab.Container
	for i, x := range h {
		c = append(c, container(t, x, fmt.Sprintf("10.2.1.%d/24", i+1)))
	}
	pings(t, c[0], "10.2.1.2", soon)
	pings(t, c[0], "10.2.1.3", soon)
	must(t, l.Partition(h[:2], h[2:]))
	eventually(t, soon, func() error {
		if _, err := c[0].Ping("10.2.1.3", 56, 200*time.Millisecond); err == nil {
			return fmt.Errorf("host3 can still be reached")
		}
		return nil
	})
	pings(t, c[0], "10.2.1.2", soon)
	must(t, l.Partition())
	t.Logf("host3 is back after %v", pings(t, c[0], "10.2.1.3", settle).Round(time.Millisecond))
	pings(t, c[1], "10.2.1.3", settle)
	waitMesh(t, h...)
}

// A firewall drops a control connection. Both ends notice, including the idle one, and a name sent on that connection arrives through the
// third host. A daemon that is suspended meanwhile keeps its connections:
//
//	c1 ── host1 ═══ ✂ ═══ host2 ── c2
//	        ╚═══ host3 ═══╝      host4 (frozen), connected with all
func TestControlConnectionDropped(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	const noticed = 25 * time.Second // 15 s are promised, and the machine may be busy
	l := mesh(t, lab.Config{Hosts: 4})
	h := l.Hosts
	p := joinPair(t, l)
	frozen, err := h[3].DaemonPID()
	must(t, err)
	must(t, unix.Kill(frozen, unix.SIGSTOP))
	t.Cleanup(func() { _ = unix.Kill(frozen, unix.SIGCONT) })
	must(t, l.BlockTCPBetween(h[0], h[1]))
	began := time.Now()
	run(t, h[0], "dns-add", "192.0.2.1", "-h", "late.weave.local")
	for i, x := range h[:2] {
		eventually(t, noticed, func() error {
			if !lostConnection(x, h[1-i]) {
				return fmt.Errorf("host%d has not noticed", x.Index)
			}
			return nil
		})
	}
	resolves(t, p.c2, "late.weave.local.", "192.0.2.1")
	t.Logf("the name has arrived after %v", time.Since(began).Round(time.Millisecond))
	for _, x := range h[:3] {
		if lostConnection(x, h[3]) {
			t.Errorf("host%d has given up the frozen host", x.Index)
		}
	}
}

// lostConnection reports whether h has logged a timeout of its connection with another host.
func lostConnection(h, with *lab.Host) bool {
	for line := range strings.Lines(h.Log()) {
		if strings.Contains(line, fmt.Sprintf("(host%d)]: connection deleted", with.Index)) && strings.Contains(line, "timeout") {
			return true
		}
	}
	return false
}

// A host that was unplugged and comes back:
//
//	c1 ── host1 ═══ ✂ host2 ── c2
func TestCableOutAndIn(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	p := newPair(t, lab.Config{})
	must(t, p.Hosts[1].Cut(true))
	if _, err := p.c1.Ping("10.2.1.2", 56, 500*time.Millisecond); err == nil {
		t.Error("an unplugged host answers")
	}
	must(t, p.Hosts[1].Cut(false))
	t.Logf("back after %v", pings(t, p.c1, "10.2.1.2", settle).Round(time.Millisecond))
}

// Hosts and containers without IPv6:
//
//	c1 ── host1 ═══ host2 ── c2     net.ipv6.conf.*.disable_ipv6 = 1
func TestWithoutIPv6(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	for _, h := range l.Hosts {
		must(t, h.Sysctl("net/ipv6/conf/all/disable_ipv6", "1"), h.Sysctl("net/ipv6/conf/default/disable_ipv6", "1"))
	}
	launch(t, l.Hosts[0])
	launch(t, l.Hosts[1], l.Hosts[0].IP)
	waitMesh(t, l.Hosts...)
	var c []*lab.Container
	for i, h := range l.Hosts {
		x, err := h.NewContainer()
		must(t, err, x.Sysctl("net/ipv6/conf/all/disable_ipv6", "1"), x.Sysctl("net/ipv6/conf/default/disable_ipv6", "1"))
		run(t, h, "attach", fmt.Sprintf("10.2.1.%d/24", i+1), x.Name)
		c = append(c, x)
	}
	pings(t, c[0], "10.2.1.2", soon)
	_, err := lab.Transfer(c[0].NS, c[1].NS, "10.2.1.2:5001", 8<<20, time.Minute)
	must(t, err)
}

// Peers that know each other by IPv6 only:
//
//	c1 ── host1 ═══ host2 ── c2     fd99::1, fd99::2
func TestOverIPv6(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	for _, h := range l.Hosts {
		r := h.Run(t.Context(), nil, "", "ip", "-4", "addr", "flush", "dev", "eth0")
		must(t, r.Err)
	}
	launch(t, l.Hosts[0])
	launch(t, l.Hosts[1], l.Hosts[0].IP6)
	waitMesh(t, l.Hosts...)
	p := joinPair(t, l)
	_, err := lab.Transfer(p.c1.NS, p.c2.NS, "10.2.1.2:5001", 8<<20, time.Minute)
	must(t, err)
}
