package peercred

import (
	"net"
	"net/netip"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/skip"
)

// connectAs returns a user's connection to a new listener at addr, and the addresses of its ends.
func connectAs(t *testing.T, uid int, addr string) (c *net.TCPConn, from, to netip.AddrPort) {
	t.Helper()
	l, err := net.Listen("tcp", net.JoinHostPort(addr, "0"))
	if err != nil {
		skip.Because(t, err)
	}
	t.Cleanup(func() { l.Close() })
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	_ = unix.Setfsuid(uid) // of this thread; it becomes the socket's owner
	defer unix.Setfsuid(os.Geteuid())
	if is, _ := unix.SetfsuidRetUid(-1); is != uid {
		skip.Because(t, "only root can act as another user")
	}
	c, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c, c.LocalAddr().(*net.TCPAddr).AddrPort(), c.RemoteAddr().(*net.TCPAddr).AddrPort()
}

func TestOwnerOrRoot(t *testing.T) {
	for _, addr := range []string{"127.0.0.1", "::1"} {
		t.Run(addr, func(t *testing.T) {
			c, from, to := connectAs(t, os.Geteuid(), addr)
			if !OwnerOrRoot(from, to) {
				t.Error("this user is refused")
			}
			if err := c.CloseWrite(); err != nil || !OwnerOrRoot(from, to) {
				t.Errorf("this user is refused after the end of its request (%v)", err)
			}
			if OwnerOrRoot(to, netip.AddrPortFrom(to.Addr(), 1)) || OwnerOrRoot(netip.AddrPort{}, netip.AddrPort{}) {
				t.Error("a connection that does not exist is accepted")
			}
		})
	}
}

// The kernel reports user 0 for a socket that its program has closed.
func TestOtherUserIsNeverRoot(t *testing.T) {
	for _, uid := range []int{54321, OverflowUID} {
		c, from, to := connectAs(t, uid, "127.0.0.1")
		if OwnerOrRoot(from, to) {
			t.Errorf("user %d is accepted", uid)
		}
		c.Close()
		if OwnerOrRoot(from, to) {
			t.Errorf("user %d is accepted after closing the socket", uid)
		}
	}
}

func TestOwnerOrRootSends(t *testing.T) {
	to := netip.MustParseAddrPort("127.0.0.1:9")
	sockets := map[string]func() (net.Conn, error){
		"connected":   func() (net.Conn, error) { return net.Dial("udp", to.String()) },
		"unconnected": func() (net.Conn, error) { return net.ListenUDP("udp", nil) },
	}
	for name, open := range sockets {
		t.Run(name, func(t *testing.T) {
			c, err := open()
			if err != nil {
				t.Fatal(err)
			}
			from := netip.AddrPortFrom(to.Addr(), c.LocalAddr().(*net.UDPAddr).AddrPort().Port())
			if !OwnerOrRootSends(from, to) {
				t.Error("this user is refused")
			}
			c.Close()
			if OwnerOrRootSends(from, to) {
				t.Error("a closed socket is accepted")
			}
		})
	}
}
