package link

import (
	"errors"
	"net/netip"
	"os"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/skip"
)

// On a path of 1500 bytes, datagrams that fit are sent. Larger ones are not fragmented, but reported with the kernel's MTU, once per
// destination.
func TestTooBigIsReported(t *testing.T) {
	if !isolated(t) {
		return
	}
	loopback(t, 1500)
	for _, c := range []struct {
		network string
		cfg     Config
		fits    int
	}{
		{"udp4", Config{}, 1472},
		{"udp6", Config{}, 1452},
		{"udp4", Config{DisableGSO: true}, 1472},
		{"udp6", Config{DisableGSO: true}, 1452},
	} {
		t.Run(c.network+variant(c.cfg), func(t *testing.T) {
			a, b := open(t, c.network, c.cfg), open(t, c.network, c.cfg)
			x, r := a.NewSender(64), b.NewReceiver(8)
			to, big := b.LocalAddr(), fill(20*(c.fits+1), 1)
			fine := fill(20*c.fits, 2)
			x.Add(to, big[:c.fits+1], 0)
			x.Add(to, fine, c.fits)
			x.Add(to, big, c.fits+1)
			x.Add(to, fine[:c.fits], 0)
			res := x.Flush()
			if res.Sent != 21 || res.Errors != 21 || res.LastError != unix.EMSGSIZE || res.GSORefused != 0 {
				t.Fatalf("flush: %+v", res)
			}
			if len(res.TooBig) != 1 || res.TooBig[0] != (TooBig{To: to, Size: c.fits + 1, MTU: 1500}) {
				t.Fatalf("too big: %+v", res.TooBig)
			}
			want := append(cut(fine, c.fits), fine[:c.fits])
			if !equal(collect(t, r, a.LocalAddr(), len(want)), want) {
				t.Fatal("datagrams differ")
			}
			if st := a.Stats(); st.TooBig != 21 || st.SendErrors != 0 {
				t.Fatalf("stats: %+v", st)
			}
		})
	}
}

func TestFragmentingSender(t *testing.T) {
	if !isolated(t) {
		return
	}
	loopback(t, 1280)
	for _, network := range []string{"udp4", "udp6"} {
		b := open(t, network, Config{})
		group, err := ListenGroup(Config{Network: network, Bind: netip.AddrPortFrom(b.LocalAddr().Addr(), 0)}, 1)
		if err != nil {
			t.Fatal(err)
		}
		defer closeAll(group)
		const size = 1312
		x, run := group[0].NewFragmentingSender(8), fill(5*size, 1)
		x.Add(b.LocalAddr(), run, size)
		x.Add(b.LocalAddr(), run[:size], 0)
		if res := x.Flush(); res.Sent != 6 || res.Errors != 0 {
			t.Fatalf("%s: flush: %+v", network, res)
		}
		if want := append(cut(run, size), run[:size]); !equal(collect(t, b.NewReceiver(8), group[0].LocalAddr(), len(want)), want) {
			t.Errorf("%s: datagrams differ", network)
		}
	}
}

// A neighbour that does not answer keeps datagrams in the send buffer. Flush times out and reports an error.
func TestFullSendBufferDoesNotBlock(t *testing.T) {
	if !isolated(t) {
		return
	}
	loopback(t, 65536)
	veth := &netlink.Veth{Name: "quiet0", PeerName: "quiet1"}
	if err := netlink.LinkAdd(veth); err != nil {
		skip.Because(t, "no veth here:", err)
	}
	addr, _ := netlink.ParseAddr("192.0.2.1/24")
	if err := netlink.AddrAdd(veth, addr); err != nil {
		t.Fatal(err)
	}
	peer, err := netlink.LinkByName("quiet1")
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range []netlink.Link{veth, peer} {
		if err := netlink.LinkSetUp(l); err != nil {
			t.Fatal(err)
		}
	}
	s, err := Listen(Config{Network: "udp4", SendBuffer: 4096})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	x := s.NewSender(64)
	for range 64 {
		x.Add(netip.MustParseAddrPort("192.0.2.2:9"), fill(1000, 0), 0)
	}
	res := x.Flush()
	if res.Stalled == 0 || res.Sent+res.Stalled != 64 || res.Errors != res.Stalled {
		t.Fatalf("flush: %+v", res)
	}
	if st := s.Stats(); st.Stalled != uint64(res.Stalled) || st.SendErrors != 0 {
		t.Fatalf("stats: %+v", st)
	}
}

// With IPv6 disabled, Listen returns ErrFamily.
func TestMissingFamily(t *testing.T) {
	if !isolated(t) {
		return
	}
	loopback(t, 65536)
	for _, scope := range []string{"all", "lo"} {
		path := "/proc/sys/net/ipv6/conf/" + scope + "/disable_ipv6"
		if err := os.WriteFile(path, []byte("1"), 0); err != nil && !errors.Is(err, os.ErrNotExist) {
			skip.Because(t, err)
		}
	}
	s, err := Listen(Config{Network: "udp6", Bind: netip.MustParseAddrPort("[::1]:0")})
	if err == nil {
		_ = s.Close()
	}
	if !errors.Is(err, ErrFamily) {
		t.Fatalf("got %v, want ErrFamily", err)
	}
}
