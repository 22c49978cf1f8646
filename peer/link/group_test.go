package link

import (
	"errors"
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/peer/wire"
)

// openGroup binds a group on the loopback interface, for the time of the test.
func openGroup(t *testing.T, network string, n int) []*Socket {
	t.Helper()
	at := netip.MustParseAddr("127.0.0.1")
	if network == "udp6" {
		at = netip.IPv6Loopback()
	}
	group, err := ListenGroup(Config{Network: network, Bind: netip.AddrPortFrom(at, 0), RecvBuffer: 8 << 20, SendBuffer: 8 << 20}, n)
	if errors.Is(err, ErrFamily) {
		skip.Because(t, err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = closeAll(group) })
	return group
}

// message begins like a data message, light or not.
func message(light bool, size int) []byte {
	b := make([]byte, size)
	b[0] = wire.TypeData
	if light {
		b[wire.LightAt] = wire.LightBit
	}
	return b
}

// Light messages have a queue of their own at their receiver, and all of one sender arrive at one socket of a group.
func TestGroupTellsLightMessages(t *testing.T) {
	handshake := make([]byte, wire.InitiationLen)
	handshake[0], handshake[wire.LightAt] = wire.TypeInitiation, wire.LightBit
	for _, network := range networks {
		for _, n := range []int{1, 3} {
			group := openGroup(t, network, n)
			for range 4 { // senders
				from := openGroup(t, network, 1)[0]
				x, light := from.NewSender(8), from.Light().NewSender(8)
				for range 10 {
					x.Add(group[0].LocalAddr(), message(false, 700), 0)
					x.Add(group[0].LocalAddr(), handshake, 0)
					x.Add(group[0].LocalAddr(), []byte{wire.TypeCookie}, 0)
					light.Add(group[0].LocalAddr(), message(true, 100), 0)
				}
				if a, b := x.Flush(), light.Flush(); a.Sent != 30 || b.Sent != 10 {
					t.Fatal(a, b)
				}
				var sockets, lights int // that got something
				for _, s := range group {
					if got := drain(t, s.NewReceiver(64), from.LocalAddr()); got == 30 {
						sockets++
					} else if got != 0 {
						t.Errorf("%s, %d sockets: one has %d messages of 30", network, n, got)
					}
					if got := drain(t, s.Light().NewReceiver(64), from.LocalAddr()); got == 10 {
						lights++
					} else if got != 0 {
						t.Errorf("%s, %d sockets: one has %d light messages of 10", network, n, got)
					}
				}
				if sockets != 1 || lights != 1 {
					t.Errorf("%s, %d sockets: messages at %d, light ones at %d", network, n, sockets, lights)
				}
			}
		}
	}
}

// drain counts what has arrived, which on the loopback interface is all.
func drain(t *testing.T, r *Receiver, from netip.AddrPort) (count int) {
	t.Helper()
	for {
		n, err := r.TryReceive()
		if err != nil {
			t.Fatal(err)
		}
		if n == 0 {
			return count
		}
		for i := range n {
			at, data, segment := r.Message(i)
			if at != from {
				t.Errorf("from %v, not %v", at, from)
			}
			count += (len(data) + segment - 1) / segment
		}
	}
}

// A second group cannot bind the port, where it would take half of the datagrams.
func TestGroupIsAlone(t *testing.T) {
	for _, network := range networks {
		had := openGroup(t, network, 2)[0]
		if _, err := ListenGroup(Config{Network: network, Bind: had.LocalAddr()}, 2); !errors.Is(err, unix.EADDRINUSE) {
			t.Errorf("%s: %v", network, err)
		}
	}
}

// Sending does not wake the poller of a group's socket.
func TestSendingTellsNobody(t *testing.T) {
	for _, network := range networks {
		to, from := openGroup(t, network, 1)[0], openGroup(t, network, 1)[0]
		set, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
		if err != nil {
			t.Fatal(err)
		}
		defer unix.Close(set)
		err = onFD(from.raw, func(fd int) error {
			return unix.EpollCtl(set, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLOUT | unix.EPOLLET})
		})
		if err != nil {
			t.Fatal(err)
		}
		told := func() int {
			n, err := unix.EpollWait(set, make([]unix.EpollEvent, 1), 0)
			if err != nil {
				t.Fatal(err)
			}
			return n
		}
		told() // that it has room, to begin with
		x, r := from.NewSender(8), to.NewReceiver(8)
		for range 10 {
			x.Add(to.LocalAddr(), message(false, 1000), 100)
			if got := x.Flush(); got.Sent != 10 {
				t.Fatal(got)
			}
			if got := drain(t, r, from.LocalAddr()); got != 10 {
				t.Fatalf("%s: %d of 10 datagrams arrived", network, got)
			}
			if told() != 0 {
				t.Fatalf("%s: woken by what was sent", network)
			}
		}
		if sent := from.Stats().Sent; sent != 100 {
			t.Errorf("%s: %d datagrams counted of 100", network, sent)
		}
	}
}
