package netlink

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/nftables"
	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/fastdp"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

const fastPort = 6784

// side is one host of a pair, with a container.
type side struct {
	*Host
	fast *fastdp.Path
	in   *namespace // the container
	path string     // of the container
}

// pair makes two hosts joined by a cable, with a container each:
//
//	c1 10.2.1.1 ── weave ── host1 10.0.0.1, fd::1 ──── host2 10.0.0.2, fd::2 ── weave ── 10.2.1.2 c2
func pair(t *testing.T) [2]*side {
	t.Helper()
	s := [2]*side{{Host: host(t)}, {Host: host(t)}}
	v := vnl.NewVeth(vnl.LinkAttrs{Name: "eth0"})
	v.PeerName, v.PeerNamespace = "eth0", vnl.NsFd(s[1].ns.FD())
	must(t, s[0].ns.LinkAdd(v))
	for i, at := range s {
		at.Host.cfg.MAC[5] = byte(i)
		link, err := at.ns.LinkByName("eth0")
		must(t, err)
		for _, a := range []string{fmt.Sprintf("10.0.0.%d/24", i+1), fmt.Sprintf("fd00::%d/64", i+1)} {
			must(t, at.ns.AddrAdd(link, &vnl.Addr{IPNet: netns.IPNet(netip.MustParsePrefix(a)), Flags: unix.IFA_F_NODAD}))
		}
		must(t, at.ns.LinkSetUp(link))
		target := resolved(t, at.Host, newNamespace(t))
		attach(t, at.Host, attachment(target, fmt.Sprintf("10.2.1.%d/24", i+1)))
		at.in, at.path = inside(t, target.Path), target.Path
		at.open(t)
	}
	return s
}

func (s *side) open(t *testing.T) {
	t.Helper()
	f, err := s.OpenFast(fastdp.Config{Port: fastPort})
	must(t, err)
	t.Cleanup(f.Close)
	s.fast = f
}

// onPath puts both hosts on the kernel path to each other.
func onPath(t *testing.T, s [2]*side, v6 bool) [2]netip.Addr {
	t.Helper()
	addrs := [2]netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")}
	if v6 {
		addrs = [2]netip.Addr{netip.MustParseAddr("fd00::1"), netip.MustParseAddr("fd00::2")}
	}
	for i, at := range s {
		must(t, at.fast.Allow(addrs[1-i:2-i]))
		must(t, at.fast.SetFlood(addrs[1-i], true))
		must(t, at.fast.SetHeartbeat(addrs[1-i], true))
		must(t, at.fast.SetHeartbeat(addrs[1-i], true)) // idempotent
	}
	return addrs
}

// crosses reports whether a datagram gets from one container to the other within a time.
func crosses(t *testing.T, from, to *side, dst string, wait time.Duration) bool {
	t.Helper()
	in, out := listenUDP(t, to.in, "0.0.0.0"), listenUDP(t, from.in, "0.0.0.0")
	defer in.Close()
	defer out.Close()
	end := time.Now().Add(wait)
	for time.Now().Before(end) {
		if _, err := out.WriteToUDP([]byte("hello"), &net.UDPAddr{IP: net.ParseIP(dst), Port: 7000}); err != nil && !errors.Is(err, unix.EHOSTUNREACH) {
			t.Fatal(err)
		}
		must(t, in.SetReadDeadline(time.Now().Add(100*time.Millisecond)))
		if n, _, err := in.ReadFromUDP(make([]byte, 10)); err == nil && n == 5 {
			return true
		}
	}
	return false
}

func TestFastCarries(t *testing.T) {
	for _, v6 := range []bool{false, true} {
		t.Run(map[bool]string{false: "over IPv4", true: "over IPv6"}[v6], func(t *testing.T) {
			s := pair(t)
			if crosses(t, s[0], s[1], "10.2.1.2", 300*time.Millisecond) {
				t.Fatal("a frame crossed before anybody was on the path")
			}
			addrs := onPath(t, s, v6)
			if !crosses(t, s[0], s[1], "10.2.1.2", timeout) || !crosses(t, s[1], s[0], "10.2.1.1", timeout) {
				t.Fatal("nothing crosses")
			}
			flooded, err := s[0].fast.Flooded()
			must(t, err)
			if !slices.Equal(flooded, addrs[1:]) {
				t.Errorf("flooded to %v", flooded)
			}

			// Frames pass while no daemon runs, and the next one adopts the devices.
			s[0].fast.Close()
			if !crosses(t, s[0], s[1], "10.2.1.2", timeout) {
				t.Error("nothing crosses while nobody has the devices open")
			}
			before := links(t, s[0].ns)
			s[0].open(t)
			if !crosses(t, s[1], s[0], "10.2.1.1", timeout) || !slices.Equal(links(t, s[0].ns), before) {
				t.Error("the devices were not adopted")
			}

			// Frames from a host that is no longer allowed are dropped.
			must(t, s[1].fast.Allow([]netip.Addr{netip.MustParseAddr("10.0.0.77"), netip.MustParseAddr("fd00::77")}))
			if crosses(t, s[0], s[1], "10.2.1.2", 300*time.Millisecond) {
				t.Error("a frame came in from a host that is not allowed")
			}
			must(t, s[0].Reset())
			if left := links(t, s[0].ns); len(left) != 1 {
				t.Errorf("left after a reset: %v", left)
			}
		})
	}
}

func TestFastHeartbeats(t *testing.T) {
	s := pair(t)
	onPath(t, s, false)
	// A container that captures all frames sees no heartbeat.
	var tap int
	must(t, s[1].in.Do(func() (err error) {
		link, err := s[1].in.LinkByName(runtime.Inner)
		if err != nil {
			return err
		}
		tap, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK, 0)
		if err != nil {
			return err
		}
		return unix.Bind(tap, &unix.SockaddrLinklayer{Ifindex: link.Attrs().Index, Protocol: 0x0300})
	}))
	defer unix.Close(tap)
	must(t, s[0].fast.Heartbeat([]byte("beat")))
	if f := nextHeartbeat(t, s[1].fast); len(f) != 14+runtime.DefaultMTU || string(f[14:18]) != "beat" {
		t.Errorf("got %d bytes: %q", len(f), f[:20])
	}
	if !crosses(t, s[0], s[1], "10.2.1.2", timeout) { // the heartbeat would have crossed by now too
		t.Fatal("nothing crosses")
	}
	buf := make([]byte, 2000)
	for n, err := unix.Read(tap, buf); err == nil; n, err = unix.Read(tap, buf) {
		if n > 14 && buf[12] == fastdp.HeartbeatType>>8 && buf[13] == fastdp.HeartbeatType&0xff {
			t.Error("a beat reached the container")
		}
	}
}

// nextHeartbeat waits for a heartbeat and returns it.
func nextHeartbeat(t *testing.T, f *fastdp.Path) (frame []byte) {
	t.Helper()
	look := time.NewTicker(time.Millisecond)
	defer look.Stop()
	for end := time.Now().Add(timeout); frame == nil; <-look.C {
		must(t, f.Heartbeats(func(got []byte) { frame = slices.Clone(got) }))
		if time.Now().After(end) {
			t.Fatal("no heartbeat came")
		}
	}
	return frame
}

// Forget removes learned addresses, and Learn has the same effect as a received frame.
func TestFastLearns(t *testing.T) {
	s := pair(t)
	addrs := onPath(t, s, false)
	if !crosses(t, s[0], s[1], "10.2.1.2", timeout) {
		t.Fatal("nothing crosses")
	}
	inner, err := s[1].in.LinkByName(runtime.Inner)
	must(t, err)
	device, err := s[0].ns.LinkByName("weave-vx4")
	must(t, err)
	known := func(self bool) bool {
		list, err := netns.Retry(func() ([]vnl.Neigh, error) {
			return s[0].ns.NeighList(device.Attrs().Index, unix.AF_BRIDGE)
		})
		must(t, err)
		return slices.ContainsFunc(list, func(e vnl.Neigh) bool {
			return slices.Equal(e.HardwareAddr, inner.Attrs().HardwareAddr) && (e.Flags&unix.NTF_SELF != 0) == self
		})
	}
	if !known(true) || !known(false) {
		t.Fatal("the other container was not learnt")
	}
	must(t, s[0].fast.Allow([]netip.Addr{netip.MustParseAddr("10.0.0.77")})) // otherwise the next frame would be learned again
	must(t, s[0].fast.SetFlood(addrs[1], false))
	must(t, s[0].fast.Forget(addrs[1]))
	if known(true) || known(false) {
		t.Error("the other container was not forgotten")
	}
	if crosses(t, s[0], s[1], "10.2.1.2", 300*time.Millisecond) {
		t.Error("a frame crossed to a host that is left")
	}
	must(t, s[0].fast.Allow(addrs[1:]))
	must(t, s[0].fast.Learn([6]byte(inner.Attrs().HardwareAddr), addrs[1]))
	if !known(true) || !known(false) || !crosses(t, s[0], s[1], "10.2.1.2", timeout) {
		t.Error("telling is not as good as learning")
	}
}

// Flushed rules are restored, with the allowed addresses.
func TestFastGuardKept(t *testing.T) {
	s := pair(t)
	addrs := onPath(t, s, false)
	var watching sync.WaitGroup
	watching.Go(func() { _ = s[1].WatchRules(t.Context()) })
	t.Cleanup(watching.Wait) // before the host closes
	conn := library(t, s[1].ns.NS)
	conn.FlushRuleset()
	must(t, conn.Flush())
	var rules int
	for end := time.Now().Add(timeout); time.Now().Before(end) && rules == 0; {
		list, _ := conn.GetRules(&nftables.Table{Name: "weave-fastdp", Family: nft.FamilyInet}, &nftables.Chain{Name: "input"})
		rules = len(list)
	}
	if got := allowed(t, s[1].Host); rules != 2 || !slices.Equal(got, addrs[:1]) {
		t.Errorf("after a flush: %d rules, allowed are %v", rules, got)
	}
	s[1].RemoveFast()
	must(t, s[1].fast.Allow(addrs[:1])) // a call that was already under way
	tables, err := conn.ListTablesOfFamily(nftables.TableFamilyINet)
	must(t, err)
	if slices.ContainsFunc(tables, func(n *nftables.Table) bool { return strings.HasSuffix(n.Name, "-fastdp") }) {
		t.Error("the rules outlived the devices")
	}
}

// VXLAN is exempt from connection tracking. If nothing is tracked, the chain for outgoing packets does not exist.
func TestFastKeptOutOfTracking(t *testing.T) {
	s := pair(t)
	onPath(t, s, false)
	conn := library(t, s[0].ns.NS)
	chains := func() (names []string) {
		all, err := conn.ListChainsOfTableFamily(nftables.TableFamilyINet)
		must(t, err)
		for _, c := range all {
			if strings.HasSuffix(c.Table.Name, "-fastdp") {
				names = append(names, c.Name)
			}
		}
		return slices.Sorted(slices.Values(names))
	}
	must(t, s[0].repairAllRules())
	if got := chains(); !slices.Equal(got, []string{"input", "postrouting", "prerouting"}) {
		t.Errorf("where nothing is tracked: %q", got)
	}
	expose(t, s[0].Host, nil, "10.2.1.9/24") // translates addresses
	if !crosses(t, s[0], s[1], "10.2.1.2", timeout) {
		t.Fatal("nothing crosses")
	}
	must(t, s[0].repairAllRules())
	if got := chains(); !slices.Equal(got, []string{"input", "output", "postrouting", "prerouting"}) {
		t.Errorf("where connections are tracked: %q", got)
	}
	must(t, s[0].fast.Allow(nil))
	if got := chains(); !slices.Equal(got, []string{"input", "postrouting"}) {
		t.Errorf("without peers: %q", got)
	}
}

func TestFastPortTaken(t *testing.T) {
	h := host(t)
	must(t, h.ns.Do(func() error {
		conn, err := net.ListenUDP("udp", &net.UDPAddr{Port: fastPort})
		if err == nil {
			t.Cleanup(func() { conn.Close() })
		}
		return err
	}))
	_, err := h.OpenFast(fastdp.Config{Port: fastPort})
	if !errors.Is(err, fastdp.ErrPortTaken) || !strings.Contains(err.Error(), "6784") {
		t.Errorf("got %v", err)
	}
	if left := links(t, h.ns); !slices.Equal(left, []string{"weave"}) {
		t.Errorf("left behind: %v", left)
	}
}

// SetMTU and Resize change all interfaces, and frames still cross.
func TestSetMTU(t *testing.T) {
	s := pair(t)
	onPath(t, s, false)
	const mtu = 1450
	for i, at := range s {
		must(t, at.SetMTU(mtu))
		target := runtime.Target{Kind: runtime.ByPath, Text: at.path, Path: at.path, ID: at.in.ID}
		must(t, at.Resize(t.Context(), attachment(target, fmt.Sprintf("10.2.1.%d/24", i+1)), mtu))
		seen := inspect(t, at.Host, target)
		if seen.MTU != mtu || seen.Port.MTU != mtu || len(seen.Addresses) != 1 {
			t.Errorf("resized to %+v", seen)
		}
		for _, name := range []string{"weave", "weave-vx4", "weave-vx6"} {
			link, err := at.ns.LinkByName(name)
			must(t, err)
			if link.Attrs().MTU != mtu {
				t.Errorf("%s has %d", name, link.Attrs().MTU)
			}
		}
	}
	if !crosses(t, s[0], s[1], "10.2.1.2", timeout) {
		t.Error("nothing crosses")
	}
}

// A device without allowed senders is down.
func TestFastPower(t *testing.T) {
	s := pair(t)
	isUp := func(name string) bool {
		link, err := s[0].ns.LinkByName(name)
		must(t, err)
		return netns.IsUp(link.Attrs())
	}
	if isUp("weave-vx4") || isUp("weave-vx6") {
		t.Error("up, and nobody is let in")
	}
	onPath(t, s, false)
	if !isUp("weave-vx4") || isUp("weave-vx6") {
		t.Error("with an IPv4 peer, IPv4's is not the one that is up")
	}
	must(t, s[0].fast.Allow(nil))
	if isUp("weave-vx4") {
		t.Error("still up")
	}
	onPath(t, s, false)
	if !crosses(t, s[0], s[1], "10.2.1.2", timeout) {
		t.Error("nothing crosses after it was down")
	}
}

// allowed lists the addresses from which the kernel accepts VXLAN.
func allowed(t *testing.T, h *Host) []netip.Addr {
	t.Helper()
	conn, err := nft.Open(h.ns.NS)
	must(t, err)
	defer conn.Close()
	list, err := conn.Addrs(nft.Table{Family: nft.FamilyInet, Name: "weave-fastdp"}, "on")
	must(t, err)
	return list
}
