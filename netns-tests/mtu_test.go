package netnstests

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
	"weave.example/weave/runtime"

	"golang.org/x/sys/unix"
)

// hasMTU waits until the containers' interfaces have an MTU.
func hasMTU(t *testing.T, limit time.Duration, mtu int, containers ...*lab.Container) {
	t.Helper()
	for _, c := range containers {
		eventually(t, limit, func() error {
			if got := ethwe(t, c).MTU; got != mtu {
				return fmt.Errorf("%s has an MTU of %d, not %d", c.Name, got, mtu)
			}
			return nil
		})
	}
}

// passesWhole checks that packets of size mtu pass in both directions with the don't-fragment bit set.
func passesWhole(t *testing.T, p pair, mtu int) {
	t.Helper()
	for i, d := range p.both() {
		eventually(t, settle, func() error {
			_, err := d[0].Ping(fmt.Sprintf("10.2.1.%d", 2-i), mtu-28, 500*time.Millisecond)
			return err
		})
	}
}

// With --mtu auto, all hosts use the largest MTU that all their paths carry, and follow changes. Containers' TCP connections survive a
// change. This holds on the kernel path and in user space:
//
//	c1 ── host1 ══1500, then 1400, then 1500══ host2 ── c2
func TestMTUAuto(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	for _, args := range [][]string{{"--mtu", "auto"}, {"--mtu", "auto", "--no-fastdp"}} {
		t.Run(fmt.Sprint(args[1:]), func(t *testing.T) {
			l := mesh(t, lab.Config{Hosts: 2, Plain: true}, args...)
			p := joinPair(t, l)
			// The overhead is 102: IPv6 40 (it may be the faster path), UDP 8, data message 32, frame record 8, Ethernet 14.
			hasMTU(t, comeBack, 1500-102, p.c1, p.c2)
			if len(args) == 2 {
				onFast(t, l.Hosts...)
			}
			passesWhole(t, p, 1500-102)
			tcp := hold(t, p.c1.NS, p.c2.NS, "10.2.1.2:7")
			tcp.asks(t, soon)
			must(t, l.Hosts[1].SetMTU(1400))
			hasMTU(t, settle, 1400-102, p.c1, p.c2)
			tcp.asks(t, settle)
			passesWhole(t, p, 1400-102)
			if len(args) == 2 {
				onFast(t, l.Hosts...)
			}
			late := container(t, l.Hosts[0], "10.2.1.3/24")
			hasMTU(t, soon, 1400-102, late)
			must(t, l.Hosts[1].SetMTU(1500))
			if len(args) == 2 { // once is enough: it takes 40 s
				hasMTU(t, comeBack, 1500-102, p.c1, p.c2, late)
				passesWhole(t, p, 1500-102)
			}
			tcp.asks(t, settle)
		})
	}
}

// A path that drops large packets is reported while it does, and is used in full afterwards.
func TestMTUAfterBlackHole(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	l := mesh(t, lab.Config{Hosts: 2, Plain: true}, "--no-fastdp")
	shows := func(want string, narrow bool) {
		t.Helper()
		eventually(t, settle, func() error {
			out := run(t, l.Hosts[0], "status", "connections")
			if !strings.Contains(out, want) || strings.Contains(out, "path MTU too small") != narrow {
				return errors.New(out)
			}
			return nil
		})
	}
	p := joinPair(t, l)
	pings(t, p.c1, "10.2.1.2", settle) // an idle path has fewer heartbeats
	must(t, l.Hosts[1].BlackHole(700))
	shows("packets above 4", true)
	must(t, l.Hosts[1].BlackHole(0))
	shows("mtu=1", false)
}

// --mtu auto uses jumbo frames, and all hosts lower their MTU when a host with a smaller one joins:
//
//	c1 ── host1 ══9000══ host2 ── c2,   host3 ══1500══
func TestMTUAutoJumbo(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 3, MTU: 9000, Plain: true})
	launch(t, l.Hosts[0], "--mtu", "auto")
	launch(t, l.Hosts[1], "--mtu", "auto", l.Hosts[0].IP)
	waitMesh(t, l.Hosts[:2]...)
	p := joinPair(t, l)
	hasMTU(t, comeBack, 9000-102, p.c1, p.c2)
	passesWhole(t, p, 9000-102)
	launch(t, l.Hosts[2], "--mtu", "1300", l.Hosts[0].IP)
	waitMesh(t, l.Hosts...)
	hasMTU(t, settle, 1300, p.c1, p.c2)
	c3 := container(t, l.Hosts[2], "10.2.1.3/24")
	eventually(t, settle, func() error {
		_, err := p.c2.Ping("10.2.1.3", 1300-28, 500*time.Millisecond)
		return err
	})
	pings(t, c3, "10.2.1.1", soon)
	run(t, l.Hosts[2], "reset")
	hasMTU(t, comeBack, 9000-102, p.c1, p.c2) // the MTU grows again after that host has left
	passesWhole(t, p, 9000-102)
}

// With different MTUs on two hosts, the sender of an oversized packet gets an ICMP error, for IPv4 and IPv6, and lowers its path MTU. The
// kernel path would drop the packet silently, so it is not used towards the host with the smaller MTU:
//
//	c1 1376 ── host1 ═══ host2 ── 1280 c2
func TestMTUTold(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	launch(t, l.Hosts[0])
	launch(t, l.Hosts[1], "--mtu", "1280", l.Hosts[0].IP)
	waitMesh(t, l.Hosts...)
	p := joinPair(t, l)
	shows(t, l.Hosts[0], settle, "sleeve", "(host2)", "no fastdp: its containers take packets of 1280 bytes only")
	for addr, headers := range map[string]int{"10.2.1.2": 28, "fd02::2": 48} {
		eventually(t, settle, func() error {
			_, err := p.c1.Ping(addr, 1376-headers, 500*time.Millisecond)
			if err == nil {
				return errors.New("a packet passed that is larger than its receiver's MTU")
			}
			if !errors.Is(err, unix.EMSGSIZE) { // only after c1's kernel has received the ICMP error
				return err
			}
			return nil
		})
		if _, err := p.c1.Ping(addr, 1280-headers, time.Second); err != nil {
			t.Errorf("to %s: %v", addr, err)
		}
	}
	raw := func(df string) (string, error) { // a packet of 1376 bytes, regardless of the cached path MTU
		r := p.c1.Run(t.Context(), nil, "", "ping", "-c", "1", "-W", "1", "-M", df, "-s", "1348", "10.2.1.2")
		return r.Stdout, r.Err
	}
	if _, err := raw("dont"); err == nil {
		eventually(t, settle, func() error {
			if out, _ := raw("dont"); !strings.Contains(out, " 0% packet loss") {
				return fmt.Errorf("a packet that may be cut does not pass:\n%s", out)
			}
			return nil
		})
	}
	s, err := p.c2.EchoTCP("10.2.1.2:7")
	must(t, err)
	defer s.Close()
	must(t, p.c1.AskTCP("10.2.1.2:7", bytes.Repeat([]byte("0123456789abcdef"), 1<<14), soon))
}

// Both containers raise their MTU above what the network carries. TCP over IPv4 and IPv6 must not stall, neither on the kernel path nor in
// user space after the underlay's MTU has dropped below the overlay's:
//
//	c1 (1500) ── host1 ══1500, then 1300══ host2 ── (1500) c2
func TestMTURaisedInside(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := mesh(t, lab.Config{Hosts: 2, Plain: true})
	onFast(t, l.Hosts...)
	p := joinPair(t, l)
	for i, c := range []*lab.Container{p.c1, p.c2} {
		must(t, c.SetLinkMTU("ethwe", 1500))
		for _, addr := range []string{fmt.Sprintf("10.2.1.%d:7", i+1), fmt.Sprintf("[fd02::%d]:7", i+1)} {
			s, err := c.EchoTCP(addr)
			must(t, err)
			t.Cleanup(func() { _ = s.Close() })
		}
	}
	streams := func(where string) {
		t.Helper()
		bulk := bytes.Repeat([]byte("0123456789abcdef"), 1<<14)
		for i, d := range p.both() {
			for _, addr := range []string{fmt.Sprintf("10.2.1.%d:7", 2-i), fmt.Sprintf("[fd02::%d]:7", 2-i)} {
				for _, size := range []int{1400, len(bulk)} { // unsegmented, 1400 bytes are one packet that the kernel drops
					if err := d[0].AskTCP(addr, bulk[:size], soon); err != nil {
						t.Errorf("%s: %d bytes to %s: %v", where, size, addr, err)
					}
				}
			}
		}
	}
	streams("in the kernel")
	onFast(t, l.Hosts...)
	for _, h := range l.Hosts {
		must(t, h.SetMTU(1300))
	}
	onSleeve(t, settle, l.Hosts...)
	streams("through user space")
	run(t, l.Hosts[0], "reset")
	if r := p.c1.Run(t.Context(), nil, "", "nft", "list", "tables"); r.RC != 0 || r.Stdout != "" {
		t.Errorf("rules outlive the attachment: %v", r)
	}
}

// IPv6 needs an MTU of 1280. Addresses, routes, names and settings return when --mtu auto reaches that again, and come to containers that
// joined meanwhile.
func TestMTUAutoBelowIPv6(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 3, Plain: true})
	launch(t, l.Hosts[0], "--mtu", "auto")
	launch(t, l.Hosts[1], "--mtu", "auto", l.Hosts[0].IP)
	waitMesh(t, l.Hosts[:2]...)
	h := withCNI(t, l.Hosts[0])
	join := func(name, options string, families int) *lab.Container {
		t.Helper()
		c, err := h.NewContainer()
		must(t, err)
		config, env := `{"cniVersion":"1.0.0","name":"n","type":"weave-net"`+options, []string{
			"CNI_CONTAINERID=" + name, "CNI_IFNAME=ethwe", "CNI_NETNS=" + c.Path(), "CNI_ARGS=K8S_POD_NAME=" + name,
		}
		got, r := h.call(t, "weave-net", "ADD", config+"}", env...)
		if len(got.IPs) != families || len(got.Routes) != families {
			t.Fatalf("want %d addresses and routes: %v", families, r)
		}
		good(t, ran(h.call(t, "weave-net", "CHECK", config+`,"prevResult":`+r.Stdout+"}", env...)))
		return c
	}
	early, small := join("early", "", 2), join("small", `,"mtu":1200`, 1)
	launch(t, l.Hosts[2], "--mtu", "1200", l.Hosts[0].IP)
	hasMTU(t, settle, 1200, early)
	shows := func(c *lab.NS, line, want string) {
		t.Helper()
		prints(t, want, func(...string) lab.Result { return c.Run(t.Context(), nil, "", "sh", "-c", line) })
	}
	shows(h.NS, "ip link show weave", "mtu 1200")
	late := join("late", "", 1)
	run(t, l.Hosts[2], "reset")
	hasMTU(t, comeBack, 1500-102, early, late)
	hasMTU(t, soon, 1200, small)
	for name, c := range map[string]*lab.Container{"early": early, "late": late} {
		shows(c.NS, "ip -6 route", "default via")
		shows(c.NS, "ping -c1 -W1 $(ip -6 route | awk '/^default/ {print $3}')", "1 (packets )?received")
		shows(c.NS, "busybox nslookup -type=AAAA "+name+".weave.local "+runtime.ServiceAddress().String(), "Address: fd")
	}
	const others = `ip -6 -o addr | awk '$2 !~ /^(lo|eth0|weave)$/'`
	if ports := good(t, h.Run(t.Context(), nil, "", "sh", "-c", others)); ports != "" {
		t.Errorf("ports of the bridge have addresses:\n%s", ports)
	}
}
