package host

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
)

var loopback = netip.MustParseAddrPort("127.0.0.1:0")

// listenReal serves f on a socket of this machine.
func listenReal(t testing.TB, f func(c net.Conn)) netip.AddrPort {
	t.Helper()
	l, err := net.Listen("tcp4", loopback.String())
	if err != nil {
		t.Fatal(err)
	}
	serve(t, l, f)
	return addrPort(l.Addr())
}

// listenOverlay serves f on a host's overlay address.
func listenOverlay(t testing.TB, h *Host, a netip.Addr, f func(c net.Conn)) netip.AddrPort {
	t.Helper()
	l, err := h.ListenTCP(netip.AddrPortFrom(a, 0))
	if err != nil {
		t.Fatal(err)
	}
	serve(t, l, f)
	return addrPort(l.Addr())
}

// echoDatagrams sends datagrams back until the test ends.
func echoDatagrams(t testing.TB, pc net.PacketConn) netip.AddrPort {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		buf := make([]byte, maxDatagram)
		for {
			n, from, err := pc.ReadFrom(buf)
			if err != nil {
				return
			}
			_, _ = pc.WriteTo(buf[:n], from)
		}
	}()
	t.Cleanup(func() { pc.Close(); <-done })
	return addrPort(pc.LocalAddr())
}

// askDatagram sends data on c and expects it back.
func askDatagram(t testing.TB, c net.Conn, data []byte) {
	t.Helper()
	if _, err := c.Write(data); err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, maxDatagram)
	_ = c.SetReadDeadline(time.Now().Add(10 * time.Second))
	if n, err := c.Read(buf); err != nil || !bytes.Equal(buf[:n], data) {
		t.Fatalf("got %d bytes of %d, %v", n, len(data), err)
	}
}

func dialTCP4(t testing.TB, to netip.AddrPort) *net.TCPConn {
	t.Helper()
	c, err := net.Dial("tcp", to.String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c.(*net.TCPConn)
}

func publish(t testing.TB, h *Host, network string, targets []netip.AddrPort) *Forward {
	t.Helper()
	f, err := h.Publish(network, loopback, targets)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestPublishTCP(t *testing.T) {
	a, b, _ := pair(t, Config{})
	for _, fam := range families {
		f := publish(t, a, "tcp", To(listenOverlay(t, b, fam.b, echo)))
		exchange(t, dialTCP4(t, f.Addr()), randomBytes(4<<20))
	}
}

func TestImportTCP(t *testing.T) {
	a, b, _ := pair(t, Config{})
	f, err := a.Import("tcp", netip.AddrPortFrom(addrA.Addr(), 3306), To(listenReal(t, echo)))
	if err != nil {
		t.Fatal(err)
	}
	c, err := b.DialTCP(testContext(t), f.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	exchange(t, c, randomBytes(4<<20))
}

// After the client's half-close, the server can still send and the client receive.
func TestHalfCloseGoesThrough(t *testing.T) {
	a, b, _ := pair(t, Config{})
	heard := make(chan int, 1)
	at := listenOverlay(t, b, addrB.Addr(), func(c net.Conn) {
		all, _ := io.ReadAll(c)
		heard <- len(all)
		_, _ = c.Write([]byte("late answer"))
	})
	c := dialTCP4(t, publish(t, a, "tcp", To(at)).Addr())
	_, _ = c.Write(make([]byte, 1000))
	_ = c.CloseWrite()
	_ = c.SetDeadline(time.Now().Add(10 * time.Second))
	if n := <-heard; n != 1000 {
		t.Errorf("the server heard %d bytes", n)
	}
	if got, err := io.ReadAll(c); err != nil || string(got) != "late answer" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestPublishFailures(t *testing.T) {
	a, b, _ := pair(t, Config{Limits: Limits{DialTimeout: 200 * time.Millisecond, Conns: 1}})
	reset := func(f *Forward) {
		t.Helper()
		c, err := net.Dial("tcp", f.Addr().String())
		if err != nil {
			return // the reset came so fast that Dial saw it
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(10 * time.Second))
		if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, io.EOF) || timedOut(err) {
			t.Errorf("wanted a reset, got %v", err)
		}
	}
	reset(publish(t, a, "tcp", To(netip.AddrPortFrom(addrB.Addr(), 9))))    // refused
	reset(publish(t, a, "tcp", To(netip.MustParseAddrPort("10.32.7.7:9")))) // no such host

	at := listenOverlay(t, b, addrB.Addr(), echo)
	f := publish(t, a, "tcp", To(at))
	first := dialTCP4(t, f.Addr())
	_, _ = first.Write([]byte("x"))
	_, _ = first.Read(make([]byte, 1))
	reset(f) // the limit is one
	exchange(t, first, []byte("still there"))
	_, err := a.Publish("tcp", f.Addr(), To(at))
	if err == nil || !strings.Contains(err.Error(), "another program") {
		t.Errorf("taken port: %v", err)
	}
	if _, err := a.Publish("sctp", loopback, To(at)); err == nil {
		t.Error("unknown protocol: no error")
	}
	if _, err := a.Import("tcp", at, To(at)); err == nil {
		t.Error("import at somebody else's address: no error")
	}
}

// The next target is tried if one fails.
func TestPublishTriesAllTargets(t *testing.T) {
	a, b, _ := pair(t, Config{})
	at := listenOverlay(t, b, addrB6.Addr(), echo)
	f := publish(t, a, "tcp", To(netip.AddrPortFrom(addrB.Addr(), at.Port()), at))
	exchange(t, dialTCP4(t, f.Addr()), []byte("hello"))
}

// Connections are spread over the targets of the listener's family, and follow a change of targets.
func TestPublishChoosesTargets(t *testing.T) {
	a, b, _ := pair(t, Config{})
	says := func(a netip.Addr, word string) netip.AddrPort {
		return listenOverlay(t, b, a, func(c net.Conn) { _, _ = io.WriteString(c, word) })
	}
	one, two, six := says(addrB.Addr(), "one"), says(addrB.Addr(), "two"), says(addrB6.Addr(), "six")
	f := publish(t, a, "tcp", To(six, one, two))
	ask := func() string {
		word, _ := io.ReadAll(dialTCP4(t, f.Addr()))
		return string(word)
	}
	heard := map[string]bool{}
	for range 40 {
		heard[ask()] = true
	}
	if len(heard) != 2 || !heard["one"] || !heard["two"] {
		t.Errorf("heard %v", heard)
	}
	f.Retarget(To(six))
	if word := ask(); word != "six" {
		t.Errorf("after the change: %q", word)
	}
}

// clientsOf returns the addresses of the UDP clients that have a session.
func clientsOf(f *Forward) []netip.AddrPort {
	s := f.clients.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.of))
}

// A reset is propagated to the other side and leaks nothing.
func TestResetGoesThrough(t *testing.T) {
	a, b, _ := pair(t, Config{})
	opened := make(chan net.Conn, 1)
	at := listenOverlay(t, b, addrB.Addr(), func(c net.Conn) {
		opened <- c
		_, err := io.ReadAll(c)
		if err == nil {
			t.Error("a reset connection ended as if complete")
		}
		close(opened)
	})
	f := publish(t, a, "tcp", To(at))
	c := dialTCP4(t, f.Addr())
	_, _ = c.Write([]byte("x"))
	<-opened
	_ = c.SetLinger(0)
	c.Close()
	if _, more := <-opened; more {
		t.Fatal("a second connection")
	}
	eventually(t, "the slot to be free", func() bool { return len(f.slots) == 0 })
}

func TestForwardCloseCutsConnections(t *testing.T) {
	a, b, _ := pair(t, Config{})
	f := publish(t, a, "tcp", To(listenOverlay(t, b, addrB.Addr(), echo)))
	c := dialTCP4(t, f.Addr())
	_, _ = c.Write([]byte("x"))
	_, _ = c.Read(make([]byte, 1))
	f.Close()
	_ = c.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := c.Read(make([]byte, 1)); err == nil || timedOut(err) {
		t.Errorf("connection still there: %v", err)
	}
	if _, err := net.Dial("tcp", f.Addr().String()); err == nil {
		t.Error("still listening")
	}
}

func TestPublishUDP(t *testing.T) {
	a, b, _ := pair(t, Config{})
	for _, fam := range families {
		pc, err := b.ListenUDP(netip.AddrPortFrom(fam.b, 0))
		if err != nil {
			t.Fatal(err)
		}
		f := publish(t, a, "udp", To(netip.AddrPortFrom(fam.b, echoDatagrams(t, pc).Port())))
		for range 3 { // three clients
			c, err := net.Dial("udp", f.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			askDatagram(t, c, randomBytes(1200))
			askDatagram(t, c, []byte("again"))
		}
		if got := clientsOf(f); len(got) != 3 {
			t.Errorf("sessions of %v, want 3", got)
		}
	}
}

// A port on all addresses replies from the one that the client has called, or the client's connected socket would discard the reply.
func TestPublishUDPOnAllAddresses(t *testing.T) {
	a, b, _ := pair(t, Config{})
	pc, err := b.ListenUDP(netip.AddrPortFrom(addrB.Addr(), 5000))
	if err != nil {
		t.Fatal(err)
	}
	f, err := a.Publish("udp", netip.AddrPortFrom(netip.IPv4Unspecified(), 0), To(echoDatagrams(t, pc)))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	c, err := net.Dial("udp", netip.AddrPortFrom(netip.MustParseAddr("127.0.0.2"), f.Addr().Port()).String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	askDatagram(t, c, []byte("hello"))
}

func TestImportUDP(t *testing.T) {
	a, b, _ := pair(t, Config{})
	pc, err := net.ListenPacket("udp4", loopback.String())
	if err != nil {
		t.Fatal(err)
	}
	f, err := a.Import("udp", netip.AddrPortFrom(addrA6.Addr(), 514), To(echoDatagrams(t, pc)))
	if err != nil {
		t.Fatal(err)
	}
	c, err := b.DialUDP(testContext(t), f.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	askDatagram(t, c, randomBytes(3000))
}

// shortIdle ends a UDP session within a test, but not before a busy machine has delivered its reply.
const shortIdle = time.Second

func TestUDPSessionsEnd(t *testing.T) {
	a, b, _ := pair(t, Config{Limits: Limits{UDPIdle: shortIdle, Sessions: 2}})
	pc, err := b.ListenUDP(netip.AddrPortFrom(addrB.Addr(), 5000))
	if err != nil {
		t.Fatal(err)
	}
	f := publish(t, a, "udp", To(echoDatagrams(t, pc)))
	var clients []net.Conn
	for range 3 {
		c, err := net.Dial("udp", f.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		askDatagram(t, c, []byte("hello"))
		clients = append(clients, c)
	}
	eventually(t, "idle sessions to end", func() bool { return len(a.stack.RegisteredEndpoints()) == 0 })
	askDatagram(t, clients[0], []byte("and a new one"))
}

// A change of targets ends only the sessions whose target is gone.
func TestUDPRetarget(t *testing.T) {
	a, b, _ := pair(t, Config{})
	var targets []netip.AddrPort
	for _, port := range []uint16{5000, 5001} {
		pc, err := b.ListenUDP(netip.AddrPortFrom(addrB.Addr(), port))
		if err != nil {
			t.Fatal(err)
		}
		targets = append(targets, echoDatagrams(t, pc))
	}
	f := publish(t, a, "udp", targets[:1])
	c, err := net.Dial("udp", f.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	askDatagram(t, c, []byte("hello"))
	if f.Retarget(targets); len(clientsOf(f)) != 1 {
		t.Error("a session ended although its target stays")
	}
	if f.Retarget(targets[1:]); len(clientsOf(f)) != 0 {
		t.Error("a session stays although its target is gone")
	}
	askDatagram(t, c, []byte("again"))
}

func TestUDPSessionsAreBounded(t *testing.T) {
	a, b, _ := pair(t, Config{Limits: Limits{Sessions: 2}})
	pc, err := b.ListenUDP(netip.AddrPortFrom(addrB.Addr(), 5000))
	if err != nil {
		t.Fatal(err)
	}
	f := publish(t, a, "udp", To(echoDatagrams(t, pc)))
	var clients []netip.AddrPort
	for range 5 {
		c, err := net.Dial("udp", f.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		askDatagram(t, c, []byte("hello"))
		clients = append(clients, addrPort(c.LocalAddr()))
	}
	if got := clientsOf(f); len(got) != 2 || !slices.Contains(got, clients[3]) || !slices.Contains(got, clients[4]) {
		t.Errorf("sessions of %v, want the last two of %v", got, clients)
	}
}

// To lists the targets of a Forward.
func To(targets ...netip.AddrPort) []netip.AddrPort { return targets }
