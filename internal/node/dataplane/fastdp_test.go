package dataplane

import (
	"bytes"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/peer/wire"
	"weave.example/weave/runtime/netlink/fastdp"
	"weave.example/weave/stack"
)

// recorder is a tunnel that records its packets.
type recorder struct {
	mu  sync.Mutex
	got map[fastdp.Tunnel][][]byte
}

func (r *recorder) Put(by fastdp.Tunnel, packet []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.got[by] = append(r.got[by], slices.Clone(packet))
	return nil
}

func (r *recorder) count(by fastdp.Tunnel) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.got[by])
}

// The kernel path does not take IPv6 just because it answers first.
func TestAwaitsIPv4(t *testing.T) {
	v4, v6 := netip.MustParseAddr("192.0.2.2"), netip.MustParseAddr("2001:db8::2")
	both, only6 := []netip.Addr{v6, v4}, []netip.Addr{v6}
	for _, c := range []struct {
		has, answered []netip.Addr
		after         time.Duration
		want          bool
	}{
		{both, only6, 0, true},
		{both, only6, ipv4Wait, false},
		{both, both, 0, false},
		{only6, only6, 0, false},
	} {
		p := &peerState{found: time.Now()}
		for _, a := range c.has {
			p.desired.candidates = append(p.desired.candidates, netip.AddrPortFrom(a, 6783))
		}
		if got := p.awaitsIPv4(c.answered, p.found.Add(c.after)); got != c.want {
			t.Errorf("%v of %v after %v: got %v", c.answered, c.has, c.after, got)
		}
	}
}

// Unicast frames for a peer on the kernel path go into the tunnel, whole and once. Broadcasts are left to the kernel. Drain returns only
// after the TAP's queue has been forwarded.
func TestKernelPeers(t *testing.T) {
	a, _, inA, inB := newPair(t, true)
	r := &recorder{got: map[fastdp.Tunnel][][]byte{}}
	a.dp.Tunnel = r // not read until a peer's exit selects it
	port := datapath.FirstRemotePort
	a.dp.Table.Load().Remote(port).Exit.Store(uint32(datapath.ExitTunnel + datapath.Exit(fastdp.TunnelIPv6)))
	a.dp.Switch.Bypass(port, true)

	const frames = 100
	for i := range frames {
		must(t, inA.WriteFrame(frame(9, 1, []byte{byte(i)}))) // an unknown station
	}
	a.dp.Drain()
	if n := r.count(fastdp.TunnelIPv6); n != frames || r.count(fastdp.TunnelIPv4) != 0 {
		t.Fatalf("%d of %d frames in the tunnel after a drain, %d in the other", n, frames, r.count(fastdp.TunnelIPv4))
	}
	if got := r.got[fastdp.TunnelIPv6][7]; !bytes.Equal(got[wire.VnetLen:], frame(9, 1, []byte{7})) {
		t.Errorf("put in: %x", got)
	}
	all := frame(0xff, 1, []byte("all"))
	must(t, inA.WriteFrame(all))
	a.dp.Drain()
	if n := r.count(fastdp.TunnelIPv6); n != frames {
		t.Error("a broadcast was put into the tunnel")
	}

	a.dp.Table.Load().Remote(port).Exit.Store(uint32(datapath.ExitSession))
	a.dp.Switch.Bypass(port, false)
	must(t, inA.WriteFrame(all))
	if got := read(t, inB)[wire.VnetLen:]; !bytes.Equal(got, all) {
		t.Errorf("the peer got %x first: something went its way before", got)
	}
}

// A packet above the receiver's MTU is answered with an ICMP error, or fragmented.
func TestReceiverTakesLess(t *testing.T) {
	a, _, inA, inB := newPair(t, true)
	a.dp.Table.Load().Remote(datapath.FirstRemotePort).MTU.Store(600)
	// The switch must know the station, or it would flood the frame.
	a.dp.Switch.Decide(a.dp.Stamp(), frame(1, 9, nil), datapath.FirstRemotePort)
	ip := make([]byte, 700)
	ip[0], ip[6], ip[8], ip[9] = 0x45, 0x40, 64, 17
	f := frame(9, 1, ip)
	f[12], f[13] = 8, 0
	must(t, inA.WriteFrame(f))
	got := stack.Frame(read(t, inA)[wire.VnetLen:])
	if p := got.Payload(); got.Dst() != stack.Frame(f).Src() || len(p) < 28 || p[9] != 1 || p[20] != 3 || p[21] != 4 || p[26] != 600>>8 || p[27] != 600&0xff {
		t.Errorf("the sender got %x", []byte(got))
	}
	ip[6] = 0 // clear the DF bit
	ip[2], ip[3] = 700>>8, 700&0xff
	copy(f[14:], ip)
	must(t, inA.WriteFrame(f))
	for _, want := range []int{596, 124} { // 20 and 8 times 72, 20 and the rest
		if p := stack.Frame(read(t, inB)[wire.VnetLen:]).Payload(); len(p) != want {
			t.Errorf("a piece of %d bytes, not %d", len(p), want)
		}
	}
	small := append([]byte{}, f[:600]...)
	must(t, inA.WriteFrame(small))
	if got := read(t, inB)[wire.VnetLen:]; !bytes.Equal(got, small) {
		t.Errorf("the receiver got %x", got)
	}
}

// The MSS of a SYN is clamped to the path.
func TestTCPFitsPath(t *testing.T) {
	a, _, inA, inB := newPair(t, true)
	to := a.dp.Table.Load().Remote(datapath.FirstRemotePort)
	small := *to.Path.Load()
	small.Limit = 600 + wire.FrameOverhead
	a.dp.Switch.Decide(a.dp.Stamp(), frame(1, 9, nil), datapath.FirstRemotePort)
	ip := make([]byte, 44)
	ip[0], ip[3], ip[6], ip[8], ip[9] = 0x45, 44, 0x40, 64, 6
	copy(ip[20+12:], []byte{6 << 4, 2})
	copy(ip[40:], []byte{2, 4, 1460 >> 8, 1460 & 0xff})
	f := frame(9, 1, ip)
	f[12], f[13] = 8, 0
	var got []byte
	eventually(t, func() bool { // retry if the session loop has restored its own path meanwhile
		to.Path.Store(&small)
		must(t, inA.WriteFrame(f))
		got = stack.Frame(read(t, inB)[wire.VnetLen:]).Payload()
		return to.Path.Load() == &small
	})
	if mss := int(got[42])<<8 | int(got[43]); mss != 560 {
		t.Errorf("the receiver may send segments of %d bytes", mss)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
