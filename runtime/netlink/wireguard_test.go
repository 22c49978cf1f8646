package netlink

import (
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	vnl "github.com/vishvananda/netlink"

	"weave.example/weave/runtime/encryption"
	"weave.example/weave/runtime/encryption/wireguard"
	"weave.example/weave/runtime/netlink/fastdp"
	"weave.example/weave/runtime/netlink/netns"
)

// On a kernel without WireGuard, the reason is reported and the attempt leaves nothing behind. Otherwise the device exists until the kernel
// path is opened without it. The tests in netns-tests/vm/guest do more.
func TestWireGuardWhereThereIsNone(t *testing.T) {
	h, err := Open(Config{Namespace: newNamespace(t), Tunnels: filepath.Join(t.TempDir(), "tunnels")}, nil)
	must(t, err)
	defer h.Close()
	must(t, h.EnsureBridge())
	support := h.WireGuardSupport()
	t.Logf("this kernel: %q", support)
	w, err := h.OpenWireGuard(6785)
	if (err == nil) != (support == "") {
		t.Errorf("%q, but %v", support, err)
	}
	if err != nil && !strings.Contains(support, "no WireGuard") {
		t.Errorf("%q", support)
	}
	if w != nil {
		w.Close()
	}
	f, err := h.OpenFast(fastdp.Config{Port: fastPort})
	must(t, err)
	f.Close()
	if _, err := os.Lstat(h.cfg.Tunnels); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("left: %v", err)
	}
	if got := links(t, h.ns); !slices.Equal(got, []string{"weave", "weave-vx4", "weave-vx6"}) {
		t.Errorf("there are %v", got)
	}
}

// tunnelled gives each of a pair a namespace for tunnels, joined by a cable where WireGuard would be:
//
//	host1 ── weave-vxw · · · 240.x ──── 240.y · · · weave-vxw ── host2
func tunnelled(t *testing.T, s [2]*side) (addrs [2]netip.Addr, ends [2]*wireguard.Device, reopen func(i int)) {
	t.Helper()
	for i := range ends {
		ends[i] = &wireguard.Device{Name: "weave-wg", NS: inside(t, newNamespace(t)).NS, PublicKey: [32]byte{byte(i + 1)}}
		addrs[i] = ends[i].Addr()
	}
	v := vnl.NewVeth(vnl.LinkAttrs{Name: "weave-wg", MTU: encryption.TunnelMTU(s[0].MTU())})
	v.PeerName, v.PeerMTU, v.PeerNamespace = "weave-wg", uint32(v.MTU), vnl.NsFd(ends[1].NS.FD())
	must(t, ends[0].NS.LinkAdd(v))
	reopen = func(i int) {
		s[i].fast.Close()
		f, err := s[i].OpenFast(fastdp.Config{Port: fastPort, WireGuard: ends[i]})
		must(t, err)
		t.Cleanup(f.Close)
		s[i].fast = f
	}
	for i, e := range ends {
		link, err := e.NS.LinkByName("weave-wg")
		must(t, err)
		must(t, e.NS.AddrAdd(link, &vnl.Addr{IPNet: netns.IPNet(netip.PrefixFrom(addrs[i], 4))}))
		must(t, e.NS.LinkSetUp(link))
		reopen(i)
	}
	return addrs, ends, reopen
}

// VXLAN to tunnel addresses goes through the tunnel namespace at full size, and a restarted daemon adopts it. The device is down without
// allowed senders. If the tunnel is removed, frames find no other path.
func TestFastThroughTunnels(t *testing.T) {
	s := pair(t)
	addrs, ends, reopen := tunnelled(t, s)
	isUp := func() bool {
		link, err := s[0].ns.LinkByName("weave-vxw")
		must(t, err)
		return netns.IsUp(link.Attrs())
	}
	if isUp() {
		t.Error("up, and there is nobody")
	}
	for i, at := range s {
		must(t, at.fast.Allow(addrs[1-i:2-i]))
		must(t, at.fast.SetFlood(addrs[1-i], true))
		must(t, at.fast.SetHeartbeat(addrs[1-i], true))
		if got := allowed(t, at.Host); len(got) != 0 {
			t.Errorf("VXLAN is let in from %v", got)
		}
	}
	if !crosses(t, s[0], s[1], "10.2.1.2", timeout) || !crosses(t, s[1], s[0], "10.2.1.1", timeout) {
		t.Fatal("nothing crosses")
	}
	must(t, s[0].fast.Heartbeat([]byte("full")))
	if n := len(nextHeartbeat(t, s[1].fast)); n != 14+s[0].MTU() {
		t.Errorf("a heartbeat of %d bytes", n)
	}
	const mtu = 1450
	for i, at := range s {
		must(t, at.SetMTU(mtu))
		link, err := ends[i].NS.LinkByName("weave-wg")
		must(t, err)
		if link.Attrs().MTU != mtu+50 {
			t.Errorf("the MTU of what carries packets of %d bytes is %d", mtu, link.Attrs().MTU)
		}
	}
	reopen(0)
	if flooded, err := s[0].fast.Flooded(); err != nil || len(flooded) != 1 || flooded[0] != addrs[1] || !isUp() {
		t.Errorf("found again: flooded to %v, %v, up: %v", flooded, err, isUp())
	}
	if !crosses(t, s[0], s[1], "10.2.1.2", timeout) {
		t.Error("nothing crosses after a daemon came back")
	}
	must(t, s[0].fast.Allow(nil))
	if isUp() {
		t.Error("still up")
	}
	must(t, s[0].fast.Allow(addrs[1:]))
	if !crosses(t, s[0], s[1], "10.2.1.2", timeout) {
		t.Error("nothing crosses after it was down")
	}
	w, err := ends[0].NS.LinkByName("weave-wg")
	must(t, err)
	must(t, ends[0].NS.LinkDel(w))
	if crosses(t, s[0], s[1], "10.2.1.2", 300*time.Millisecond) {
		t.Error("a frame found another way")
	}
	s[0].fast.Close()
	s[0].open(t) // without WireGuard
	if flooded, err := s[0].fast.Flooded(); err != nil || len(flooded) > 0 {
		t.Errorf("without tunnels: flooded to %v, %v", flooded, err)
	}
	if _, err := s[0].ns.LinkByName("weave-vxw"); !netns.IsGone(err) {
		t.Errorf("the device is there without WireGuard: %v", err)
	}
}

// Where VXLAN over WireGuard cannot be made, the rest of the kernel path works.
func TestFastWithoutTunnels(t *testing.T) {
	h := host(t)
	lost, err := netns.Open(newNamespace(t))
	must(t, err)
	lost.Close()
	w := &wireguard.Device{Name: "weave-wg", NS: lost, PublicKey: [32]byte{1}}
	f, err := h.OpenFast(fastdp.Config{Port: fastPort, WireGuard: w})
	must(t, err)
	defer f.Close()
	if f.Reaches(w.Addr()) || !f.Reaches(netip.MustParseAddr("10.0.0.2")) {
		t.Error("it reaches tunnel addresses, or no others")
	}
	if got := links(t, h.ns); !slices.Equal(got, []string{"weave", "weave-vx4", "weave-vx6"}) {
		t.Errorf("there are %v", got)
	}
}
