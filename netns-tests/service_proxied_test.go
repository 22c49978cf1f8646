package netnstests

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A proxyBackend is a server that expects the PROXY protocol. It greets a client with its name and the header's addresses, and then
// echoes. It closes a connection without a header.
type proxyBackend struct {
	name   string
	probes atomic.Int64 // connections with the command LOCAL
	bare   atomic.Int64 // connections without a valid header
}

func expectsHeader(t *testing.T, n *lab.NS, addr, name string) *proxyBackend {
	t.Helper()
	b := &proxyBackend{name: name}
	lab.Serve(listens(t, n, addr), b.serve)
	return b
}

func (b *proxyBackend) serve(c net.Conn) {
	ends, err := readProxyHeader(c)
	switch {
	case err != nil:
		b.bare.Add(1)
	case ends == "":
		b.probes.Add(1)
	default:
		fmt.Fprintln(c, b.name, ends)
		_, _ = io.Copy(c, c)
	}
}

// readProxyHeader reads a header of version 2. It returns the source and the destination, or "" for the command LOCAL.
func readProxyHeader(r io.Reader) (string, error) {
	head := make([]byte, 16)
	if _, err := io.ReadFull(r, head); err != nil {
		return "", err
	}
	switch strings.TrimPrefix(string(head), "\r\n\r\n\x00\r\nQUIT\n") {
	case "\x20\x00\x00\x00":
		return "", nil
	case "\x21\x11\x00\x0c", "\x21\x21\x00\x24":
	default:
		return "", fmt.Errorf("%q begins no header", head)
	}
	body := make([]byte, head[15])
	if _, err := io.ReadFull(r, body); err != nil {
		return "", err
	}
	size := (len(body) - 4) / 2
	end := func(i int) netip.AddrPort {
		a, _ := netip.AddrFromSlice(body[i*size:][:size])
		return netip.AddrPortFrom(a, binary.BigEndian.Uint16(body[2*size+2*i:]))
	}
	return fmt.Sprint(end(0), end(1)), nil
}

// recognized connects to a proxyBackend, which must know both ends of the connection. It returns the backend's name.
func recognized(n *lab.NS, addr string) (string, error) {
	c, err := n.Dial(addr, time.Second)
	if err != nil {
		return "", err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(soon))
	r := bufio.NewReader(c)
	line, err := r.ReadString('\n')
	name, ends, _ := strings.Cut(strings.TrimSpace(line), " ")
	if want := fmt.Sprint(c.LocalAddr(), c.RemoteAddr()); err != nil || ends != want {
		return "", fmt.Errorf("%s greets with %q, %v, want %s", addr, line, err, want)
	}
	fmt.Fprintln(c, "data")
	line, err = r.ReadString('\n')
	if line != "data\n" {
		return "", fmt.Errorf("%s echoes %q, %v", addr, line, err)
	}
	return name, nil
}

// recognizedBy waits until twenty consecutive connections are recognized by exactly these backends.
func recognizedBy(t *testing.T, n *lab.NS, addr string, want ...string) {
	t.Helper()
	eventually(t, settle, func() error {
		var got []string
		for range 20 {
			name, err := recognized(n, addr)
			if err != nil {
				return err
			}
			got = append(got, name)
		}
		slices.Sort(got)
		if !slices.Equal(slices.Compact(slices.Clone(got)), want) {
			return fmt.Errorf("%s is answered by %v, want %v", addr, got, want)
		}
		return nil
	})
}

// noService checks that a port refuses connections.
func noService(t *testing.T, n *lab.NS, addr string) {
	t.Helper()
	eventually(t, soon, func() error {
		c, err := n.Dial(addr, time.Second)
		if err != nil {
			return nil
		}
		c.Close()
		return fmt.Errorf("%s answers", addr)
	})
}

// listsProxied checks the option of all targets in `service ls --json`.
func listsProxied(t *testing.T, r lab.Result, want bool) {
	t.Helper()
	type target struct{ ProxyProtocol bool }
	var list []target
	must(t, json.Unmarshal([]byte(userRun(t, r)), &list))
	if len(list) == 0 || slices.ContainsFunc(list, func(s target) bool { return s.ProxyProtocol != want }) {
		t.Errorf("got %+v, want ProxyProtocol %v", list, want)
	}
}

// A proxiedSite is a host with or without root that can export two targets: near on itself, and far on another host.
//
//	outside (host3) ── host1 ── near
//	                   host2 ── far
type proxiedSite struct {
	host, outside *lab.Host
	weave         func(args ...string) lab.Result
	launch        func() lab.Result
	near, far     *lab.NS
	nearIP, farIP string
}

// forRootAndUser runs a test on a proxiedSite of each kind.
func forRootAndUser(t *testing.T, test func(*testing.T, proxiedSite)) {
	for _, who := range []string{"root", "user"} {
		t.Run(who, func(t *testing.T) {
			t.Parallel()
			test(t, newProxiedSite(t, who == "root"))
		})
	}
}

func newProxiedSite(t *testing.T, root bool) proxiedSite {
	hosts := newLab(t, lab.Config{Hosts: 3}).Hosts
	s := proxiedSite{host: hosts[0], outside: hosts[2]}
	launch(t, hosts[1])
	far, farIP := attached(t, hosts[1])
	s.far = far.NS
	s.farIP = farIP
	if root {
		s.weave = s.host.Weave
		s.launch = func() lab.Result { return s.host.Weave("launch", hosts[1].IP) }
		userRun(t, s.launch())
		near, ip := attached(t, s.host)
		s.near = near.NS
		s.nearIP = ip
	} else {
		u := user(t, s.host, hosts[1].IP)
		s.weave = u.Weave
		s.launch = func() lab.Result { return u.Launch(hosts[1].IP) }
		near, ip := box(t, u)
		s.near = near.NS
		s.nearIP = ip
	}
	pingsFrom(t, s.far, strings.TrimSpace(userRun(t, s.weave("expose"))), settle)
	return s
}

// The targets of an export with --proxy-protocol learn the address of each client, and every connection to them has a header.
func TestServiceProxyProtocol(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	forRootAndUser(t, func(t *testing.T, s proxiedSite) {
		backends := []*proxyBackend{expectsHeader(t, s.near, ":80", "near"), expectsHeader(t, s.far, ":80", "far")}
		at4 := s.host.IP + ":8080"
		at6 := "[" + s.host.IP6 + "]:8080"
		userRun(t, s.weave("service", "export", "--proxy-protocol", "8080", s.nearIP+":80", s.farIP+":80"))
		userRun(t, s.weave("service", "export", "8080", s.nearIP+":80", s.farIP+":80", "--proxy-protocol")) // once more
		listsProxied(t, s.weave("service", "ls", "--json"), true)
		recognizedBy(t, s.outside.NS, at4, "far", "near")
		recognizedBy(t, s.outside.NS, at6, "far", "near") // although the targets have IPv4
		recognizedBy(t, s.host.NS, at4, "far", "near")
		recognizedBy(t, s.host.NS, "127.0.0.1:8080", "far", "near")

		userRun(t, s.weave("service", "bind", "8080", s.farIP+":80"))
		recognizedBy(t, s.outside.NS, at4, "far")
		want := fmt.Sprintf("export tcp 8080 %[1]s:80 %[1]s:80 up\n", s.farIP)
		if got := userRun(t, s.weave("service", "ls")); got != want {
			t.Errorf("scripts get %q, want %q", got, want)
		}

		userRun(t, s.weave("service", "export", "--proxy-protocol", s.host.IP+":8081", s.nearIP+":80"))
		recognizedBy(t, s.outside.NS, s.host.IP+":8081", "near")
		noService(t, s.host.NS, "127.0.0.1:8081")
		if r := s.weave("service", "export", "--proxy-protocol", "5353/udp", s.farIP+":53"); r.RC != 1 || !strings.Contains(r.Stderr, "only over TCP") {
			t.Errorf("UDP: %v", r)
		}
		for _, b := range backends {
			if b.probes.Load() == 0 || b.bare.Load() > 0 {
				t.Errorf("%s got %d probes, and %d connections without a header", b.name, b.probes.Load(), b.bare.Load())
			}
		}

		userRun(t, s.weave("stop"))
		noService(t, s.outside.NS, at4)
		userRun(t, s.launch())
		recognizedBy(t, s.outside.NS, at4, "far")
		recognizedBy(t, s.outside.NS, at6, "far")
		userRun(t, s.weave("service", "remove", "8080"))
		noService(t, s.outside.NS, at4)
	})
}

// An export gains and loses the option. No connection from before it can still send a header of its own.
func TestServiceProxyProtocolSwitch(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	forRootAndUser(t, func(t *testing.T, s proxiedSite) {
		expectsHeader(t, s.far, ":80", "far")
		greets(t, s.far, ":81", "bare")
		at4 := s.host.IP + ":8080"
		at6 := "[" + s.host.IP6 + "]:8080"
		target6 := "[" + v6Of(t, &lab.Container{NS: s.far}, s.farIP) + "]"
		userRun(t, s.weave("service", "export", "8080", s.farIP+":81", target6+":81"))
		userRun(t, s.weave("service", "export", "8081", s.farIP+":81"))
		connect := func(addr string) (c net.Conn) {
			greeted(t, s.outside.NS, addr, "bare")
			eventually(t, soon, func() (err error) { // a busy machine may need longer than one attempt waits
				_, c, err = greeting(s.outside.NS, addr)
				return err
			})
			t.Cleanup(func() { c.Close() })
			return c
		}
		early := []net.Conn{connect(at4), connect(at6)}
		other := connect(s.host.IP + ":8081")

		userRun(t, s.weave("service", "export", "--proxy-protocol", "8080", s.farIP+":80"))
		for _, c := range early {
			_ = c.SetDeadline(time.Now().Add(soon))
			_, _ = io.WriteString(c, "late") // it fails if the reset has arrived
			if n, err := c.Read(make([]byte, 1)); n > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("an earlier connection to %s reads %d bytes and %v, want a reset", c.RemoteAddr(), n, err)
			}
		}
		for _, at := range []string{at4, at6} {
			_, err := recognized(s.outside.NS, at) // at once
			must(t, err)
		}
		held{other}.asks(t, soon)
		userRun(t, s.weave("service", "remove", "8081"))

		if r := s.weave("service", "export", "8080", s.farIP+":81"); r.RC != 0 || !strings.Contains(r.Stderr, "no longer sends the PROXY header") {
			t.Errorf("without the option: %v", r)
		}
		held{connect(at4)}.asks(t, soon)
		listsProxied(t, s.weave("service", "ls", "--json"), false)
	})
}
