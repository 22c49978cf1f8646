package xfrm

import (
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/nstest"
	"weave.example/weave/runtime/encryption"
	"weave.example/weave/runtime/netlink/netns"
)

// On a kernel without IPsec, IPsecSupport says so, every wanted peer fails, and an empty desired state is no error. On other kernels, what
// it reports as supported works. The tests in netns-tests/vm/guest check the traffic.
func TestIPsecWhereThereIsNone(t *testing.T) {
	k := kernel(t)
	support := k.IPsecSupport()
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_XFRM)
	has := err == nil
	if has {
		unix.Close(fd)
	}
	t.Logf("this kernel: IPv4: %q, IPv6: %q", support.IPv4, support.IPv6)
	for _, c := range []struct{ local, peer, reason string }{
		{"192.0.2.1", "192.0.2.2", support.IPv4}, {"2001:db8::1", "2001:db8::2", support.IPv6},
	} {
		s := encryption.IPsec{Local: netip.MustParseAddr(c.local), Peer: netip.MustParseAddr(c.peer), Out: &encryption.ESPKey{SPI: 4000}}
		if got := support.For(s.Peer); got != c.reason {
			t.Errorf("for %v: %q, want %q", s.Peer, got, c.reason)
		}
		if !has && !strings.Contains(c.reason, "no IPsec") {
			t.Errorf("no NETLINK_XFRM, but %q", c.reason)
		}
		failed, err := k.IPsec(6784, []encryption.IPsec{s})
		if works := err == nil && len(failed) == 0; works != (c.reason == "") {
			t.Errorf("%q, but a shield gives %v, failed %v", c.reason, err, failed)
		}
		if c.reason != "" && (len(failed) != 1 || failed[0] != s.Peer) {
			t.Errorf("failed: %v", failed)
		}
	}
	if failed, err := k.IPsec(6784, nil); err != nil || len(failed) > 0 {
		t.Errorf("to want nothing: %v, %v", failed, err)
	}
}

// An invalid IPsec value is refused, and does not affect the others.
func TestIPsecRefused(t *testing.T) {
	k := kernel(t)
	bad := encryption.IPsec{Local: netip.MustParseAddr("127.0.0.1"), Peer: netip.MustParseAddr("192.0.2.3")}
	good := encryption.IPsec{Local: netip.MustParseAddr("192.0.2.1"), Peer: netip.MustParseAddr("192.0.2.2"), Out: &encryption.ESPKey{SPI: 4000}}
	failed, err := k.IPsec(6784, []encryption.IPsec{bad, good})
	if err == nil || !strings.Contains(err.Error(), "127.0.0.1") || failed[0] != bad.Peer {
		t.Errorf("%v, failed %v", err, failed)
	}
	if works := k.IPsecSupport().IPv4 == ""; works != (len(failed) == 1) {
		t.Errorf("the other one: failed %v", failed)
	}
}

// Daemons in one namespace have different reqids.
func TestReqid(t *testing.T) {
	a, b := reqidOf("weave"), reqidOf("weave2")
	if a == b || a>>24 != 0x77 || b>>24 != 0x77 {
		t.Errorf("%#x, %#x", a, b)
	}
}

func kernel(t *testing.T) *Kernel {
	t.Helper()
	ns, err := netns.Open(nstest.New(t, nil))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(ns.Close)
	return New(ns, "weave", slog.New(slog.NewTextHandler(t.Output(), nil)))
}

// The offload is loaded only on kernels that checksum VXLAN before they encrypt it.
func TestOffloadsVXLAN(t *testing.T) {
	for version, want := range map[[3]uint32]bool{
		{4, 18, 0}: false, {5, 15, 255}: false, {6, 1, 148}: false, {6, 1, 149}: true, {6, 6, 102}: false, {6, 6, 103}: true, {6, 8, 12}: false,
		{6, 12, 0}: false, {6, 12, 43}: true, {6, 16, 0}: false, {6, 17, 0}: true, {7, 0, 0}: true,
	} {
		if got := offloadsVXLAN(version[0], version[1], version[2]); got != want {
			t.Errorf("Linux %v: %v, want %v", version, got, want)
		}
	}
}
