package queries

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/nstest"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// question has the header of a query with one question, and an odd length.
const question = "id\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00?"

// eachFamily runs a test in a namespace whose queries are queued. server is an address there.
func eachFamily(t *testing.T, test func(t *testing.T, ns *netns.NS, q *Queue, files []*os.File, server netip.AddrPort)) {
	for _, server := range []string{"127.0.0.53:53", "[::1]:53"} {
		t.Run(server, func(t *testing.T) {
			t.Parallel()
			ns, err := netns.Open(nstest.New(t, nil))
			must(t, err)
			defer ns.Close()
			files, err := Open(ns)
			must(t, err)
			defer Close(files)
			q, err := New(files)
			must(t, err, files[1].SetReadDeadline(time.Now().Add(time.Minute)))
			test(t, ns, q, files, netip.MustParseAddrPort(server))
		})
	}
}

func read(t *testing.T, c net.Conn, want string) {
	t.Helper()
	got := make([]byte, len(want))
	must(t, c.SetDeadline(time.Now().Add(time.Minute)))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
		t.Fatalf("got %q, %v; want %q", got, err, want)
	}
}

// One socket of a client gets answers from the queue and from its server, and only from the server once the queue is closed.
func TestDatagrams(t *testing.T) {
	eachFamily(t, func(t *testing.T, ns *netns.NS, q *Queue, files []*os.File, server netip.AddrPort) {
		var own, client *net.UDPConn
		must(t, ns.Do(func() (err error) {
			if own, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(server)); err == nil {
				client, err = net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(server))
			}
			return err
		}))
		defer own.Close()
		defer client.Close()
		ask := func() Query {
			t.Helper()
			_, failed := client.Write([]byte(question))
			m, err := q.Read()
			if must(t, failed, err); m.To != server || m.From.String() != client.LocalAddr().String() || string(m.Message) != question || m.Stream {
				t.Fatalf("got %+v", m)
			}
			return m
		}
		q.Answer(ask(), []byte("odd"))
		q.PutBack(ask()) // its Read delivers the answer
		read(t, client, "odd")
		again, err := q.Read()
		must(t, err)
		q.Pass(again)
		read(t, own, question)
		if _, err := Open(ns); !errors.Is(err, unix.EPERM) {
			t.Errorf("a second queue: %v", err)
		}

		Close(files)
		_, err = client.Write([]byte(question + "!"))
		must(t, err)
		read(t, own, question+"!")
		c, err := nft.Open(ns)
		must(t, err)
		defer c.Close()
		for deadline := time.Now().Add(time.Minute); ; { // the socket that added the table is closed in the background
			if left, err := c.Tables(nft.FamilyAny); err == nil && len(left) == 0 {
				break
			} else if time.Now().After(deadline) {
				t.Fatalf("tables are left: %v, %v", left, err)
			}
		}
	})
}

// Queries that do not fit into the queue go on to their server.
func TestOverflow(t *testing.T) {
	eachFamily(t, func(t *testing.T, ns *netns.NS, _ *Queue, files []*os.File, server netip.AddrPort) {
		must(t, control(files[1], func(fd int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, 0) }))
		own := listenUDP(t, ns, server)
		for range 50 {
			_, err := own.WriteToUDPAddrPort([]byte(question), server)
			must(t, err)
		}
		read(t, own, question)
	})
}

// Listen loses no waiting packet. The first connection's would be sent again only after a second.
func TestListenKeepsQueue(t *testing.T) {
	other, err := netns.Open(nstest.New(t, nil))
	must(t, err)
	defer other.Close()
	for _, open := range []func(*netns.NS) ([]*os.File, error){Open, Listen} { // the kernel flushes a queue when it loads modules
		files, err := open(other)
		must(t, err)
		Close(files)
	}
	eachFamily(t, func(t *testing.T, ns *netns.NS, q *Queue, _ []*os.File, server netip.AddrPort) {
		own := listenUDP(t, ns, server)
		_, failed := own.WriteToUDPAddrPort([]byte(question), server)
		files, err := Listen(ns)
		must(t, failed, err)
		defer Close(files)
		go func() {
			for m, err := q.Read(); err == nil; m, err = q.Read() {
				q.Pass(m)
			}
		}()
		read(t, own, question)
	})
}

func listenUDP(t *testing.T, ns *netns.NS, at netip.AddrPort) (c *net.UDPConn) {
	t.Helper()
	must(t, ns.Do(func() (err error) {
		c, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(at))
		return err
	}))
	t.Cleanup(func() { c.Close() })
	return c
}

// A refused connection fails at once, although its server listens.
func TestRefuse(t *testing.T) {
	eachFamily(t, func(t *testing.T, ns *netns.NS, q *Queue, _ []*os.File, server netip.AddrPort) {
		go func() {
			for m, err := q.Read(); err == nil; m, err = q.Read() {
				q.Refuse(m)
			}
		}()
		err := ns.Do(func() error {
			own, err := net.Listen("tcp", server.String())
			if err != nil {
				return err
			}
			defer own.Close()
			_, err = net.DialTimeout("tcp", server.String(), 10*time.Second)
			return err
		})
		if !errors.Is(err, unix.ECONNREFUSED) {
			t.Errorf("got %v, want a refusal", err)
		}
	})
}

// A connection is diverted to a listener, and Dial reaches the server itself.
func TestStreams(t *testing.T) {
	eachFamily(t, func(t *testing.T, ns *netns.NS, q *Queue, _ []*os.File, server netip.AddrPort) {
		family, listener := unix.AF_INET, 1
		if server.Addr().Is6() {
			family, listener = unix.AF_INET6, 2
		}
		var own net.Listener
		var fd int
		must(t, ns.Do(func() (err error) {
			if own, err = net.Listen("tcp", server.String()); err == nil {
				fd, err = unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
			}
			return err
		}))
		defer own.Close()
		go ns.Do(func() error {
			c, err := net.Dial("tcp", server.String())
			if err == nil {
				_, _ = c.Write([]byte(question))
				_ = c.Close()
			}
			return err
		})
		m, err := q.Read()
		if must(t, err); !m.Stream || m.To != server {
			t.Fatalf("got %+v", m)
		}
		files, err := Listen(ns)
		must(t, err)
		defer Close(files)
		l, err := net.FileListener(files[listener])
		must(t, err)
		defer l.Close()
		go func() { // the kernel may flush the first packet while it loads modules for Listen
			for m, err := m, error(nil); err == nil; m, err = q.Read() {
				q.Divert(m)
			}
		}()
		diverted, err := l.Accept()
		must(t, err)
		defer diverted.Close()
		read(t, diverted, question)
		if from := diverted.RemoteAddr().String(); from != m.From.String() {
			t.Fatalf("the connection is from %s, and its first packet from %s", from, m.From)
		}
		past, err := Dial(t.Context(), os.NewFile(uintptr(fd), "socket"), server.Addr())
		must(t, err)
		defer past.Close()
		_, failed := past.Write([]byte("past"))
		served, err := own.Accept()
		must(t, failed, err)
		defer served.Close()
		read(t, served, "past")
	})
}

// Whatever parses as a datagram is encoded to the same datagram again.
func FuzzParse(f *testing.F) {
	f.Add(datagram(netip.MustParseAddrPort("10.0.0.1:4000"), netip.MustParseAddrPort("192.0.2.1:53"), []byte(question)))
	f.Add(datagram(netip.MustParseAddrPort("[fd00::1]:4000"), netip.MustParseAddrPort("[fd00::2]:53"), []byte(question)))
	f.Add([]byte{0x4f, 19: 0})
	f.Fuzz(func(t *testing.T, p []byte) {
		parseMessage(p)
		var m, again Query
		if !m.parse(p) || m.Stream {
			return
		}
		if !again.parse(datagram(m.From, m.To, m.Message)) || again.From != m.From || again.To != m.To || string(again.Message) != string(m.Message) {
			t.Errorf("%+v became %+v", m, again)
		}
	})
}

// The kernel removes a queue or an owned table when any socket with its port ID has finished closing. Sockets that weave closes in the
// background have the IDs that the kernel assigns, so the owners must not.
func TestOwnersHaveOwnPortIDs(t *testing.T) {
	eachFamily(t, func(t *testing.T, ns *netns.NS, _ *Queue, files []*os.File, _ netip.AddrPort) {
		listeners, err := Listen(ns)
		must(t, err)
		defer Close(listeners)
		for _, f := range []*os.File{files[0], files[1], listeners[0]} {
			var name unix.Sockaddr
			must(t, control(f, func(fd int) (err error) {
				name, err = unix.Getsockname(fd)
				return err
			}))
			if id := int32(name.(*unix.SockaddrNetlink).Pid); id < 0 || int(id) == os.Getpid() {
				t.Errorf("%s has the port ID %d, which the kernel assigns", f.Name(), id)
			}
		}
	})
}
