package netnstests

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// The addresses of a user's container whose port is published, and of its host.
const (
	portHost      = "10.7.1.254"
	portContainer = "10.7.1.1"
)

// published creates the container that the published port leads to. Its lo is up, as with real engines.
func published(t *testing.T, u *lab.User) *lab.Box {
	t.Helper()
	b, _ := box(t, u, portContainer+"/24")
	must(t, b.Up("lo"))
	return b
}

// tellsSource starts a server in a container. The server sends the client's address and then echoes the input: at once if the input starts
// with a dot, otherwise after EOF.
func tellsSource(t *testing.T, b *lab.Box) net.Listener {
	t.Helper()
	l := listens(t, b.NS, ":80")
	lab.Serve(l, func(c net.Conn) {
		from := netip.MustParseAddrPort(c.RemoteAddr().String()).Addr().Unmap()
		_, _ = fmt.Fprintln(c, from)
		first := make([]byte, 1)
		if _, err := io.ReadFull(c, first); err != nil {
			return
		}
		if first[0] == '.' {
			_, _ = io.Copy(c, c)
			return
		}
		text, err := io.ReadAll(c)
		if err == nil {
			_, _ = c.Write(append(first, text...))
		}
	})
	return l
}

// shortcuts counts the sockets in a container that are connected to its server.
func shortcuts(t *testing.T, b *lab.Box) int {
	t.Helper()
	count := 0
	for _, family := range []string{"tcp", "tcp6"} {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/%s", b.PID, family))
		must(t, err)
		for line := range strings.Lines(string(text)) {
			if f := strings.Fields(line); len(f) > 2 && strings.HasSuffix(f[2], ":0050") { // port 80
				count++
			}
		}
	}
	return count
}

// connectPort connects to the published port and checks the source address that the container sees.
func connectPort(t *testing.T, h *lab.Host) held {
	t.Helper()
	c, err := h.Dial("127.0.0.1:8080", soon)
	must(t, err)
	t.Cleanup(func() { c.Close() })
	_ = c.SetDeadline(time.Now().Add(settle))
	from := make([]byte, len(portHost)+1)
	if _, err := io.ReadFull(c, from); err != nil || strings.TrimSpace(string(from)) != portHost {
		t.Fatalf("the container sees %q connect, %v", from, err)
	}
	return held{c}
}

// shortcutPort reconnects until a connection bypasses the switch.
func shortcutPort(t *testing.T, h *lab.Host, b *lab.Box) held {
	t.Helper()
	var c held
	eventually(t, settle, func() error {
		before := shortcuts(t, b)
		if c = connectPort(t, h); shortcuts(t, b) > before {
			return nil
		}
		c.Close()
		return errors.New("connections go by the switch")
	})
	_, err := c.Write([]byte("."))
	must(t, err)
	return c
}

// Without root, a published port bypasses the switch for containers on the same host. This shortcut preserves the data, half-closed
// connections and the source address.
func TestRootlessPortShortcut(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	one := user(t, h)
	b := published(t, one)
	server := tellsSource(t, b)
	userRun(t, one.Weave("expose", portHost+"/24"))
	userRun(t, one.Weave("service", "export", "8080", portContainer+":80"))
	shortcutPort(t, h, b).asks(t, soon)

	text := bytes.Repeat([]byte("weave over and over "), 1<<20)
	c := connectPort(t, h)
	sent := make(chan error, 1)
	go func() {
		_, err := c.Write(text)
		sent <- errors.Join(err, c.Conn.(*net.TCPConn).CloseWrite())
	}()
	got, err := io.ReadAll(c)
	must(t, err, <-sent)
	if !bytes.Equal(got, text) {
		t.Errorf("%d bytes came back of %d", len(got), len(text))
	}

	var many []held // more than the pool of prepared sockets
	for range 150 {
		c := connectPort(t, h)
		_, err := c.Write([]byte("."))
		must(t, err)
		many = append(many, c)
	}
	for _, c := range many {
		c.asks(t, soon)
		c.Close()
	}

	server.Close()
	if c, err := h.Dial("127.0.0.1:8080", soon); err == nil {
		_ = c.SetDeadline(time.Now().Add(soon))
		if n, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("without a server: %d bytes, %v", n, err)
		}
		c.Close()
	}
	tellsSource(t, b)
	connectPort(t, h)

	userRun(t, one.Weave("detach", portContainer+"/24", strconv.Itoa(b.PID)))
	if rules := userRun(t, b.RunInside("ip", "rule")); strings.Contains(rules, "fwmark") {
		t.Errorf("detached, the container has rules\n%s", rules)
	}
}

// A policy also applies to connections that bypass the switch. Forbidden ones cannot start, and a stalled one resumes when it is allowed
// again.
func TestRootlessPortPolicy(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	one := user(t, h)
	b := published(t, one)
	tellsSource(t, b)
	userRun(t, one.Weave("expose", portHost+"/24"))
	userRun(t, one.Weave("service", "export", "8080", portContainer+":80"))
	c := shortcutPort(t, h, b)
	c.asks(t, soon)

	userRun(t, one.Policy("default deny\n"))
	const silence = 300 * time.Millisecond
	silent := func(c net.Conn) {
		t.Helper()
		_ = c.SetDeadline(time.Now().Add(silence))
		if n, err := c.Read(make([]byte, 1)); n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("a forbidden connection: %d bytes, %v", n, err)
		}
	}
	_ = c.SetDeadline(time.Now().Add(soon))
	_, err := c.Write([]byte("late"))
	must(t, err)
	silent(c)
	late, err := h.Dial("127.0.0.1:8080", soon)
	must(t, err)
	defer late.Close()
	silent(late)

	userRun(t, one.Policy("default deny\nallow "+portHost+" -> "+portContainer+" tcp 80\n"))
	_ = c.SetDeadline(time.Now().Add(settle))
	word := make([]byte, 4)
	if _, err := io.ReadFull(c, word); err != nil || string(word) != "late" {
		t.Errorf("allowed again, the connection says %q, %v", word, err)
	}
	c.asks(t, soon)
	shortcutPort(t, h, b).asks(t, soon)
}

// Prepared sockets do not keep a container's network namespace alive. The next container with the same address gets its own.
func TestRootlessPortRestart(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	one := user(t, h)
	userRun(t, one.Weave("expose", portHost+"/24"))
	userRun(t, one.Weave("service", "export", "8080", portContainer+":80"))
	for range 2 {
		b := published(t, one)
		server := tellsSource(t, b)
		if r := h.Run(t.Context(), nil, "", "ip", "link", "add", "probe", "type", "veth", "peer", "name", "probe", "netns", strconv.Itoa(b.PID)); r.RC != 0 {
			t.Fatal(r)
		}
		eventually(t, settle, func() error { // the host may still try the previous container
			c, err := h.Dial("127.0.0.1:8080", soon)
			if err != nil {
				return err
			}
			defer c.Close()
			_ = c.SetDeadline(time.Now().Add(time.Second))
			_, err = c.Read(make([]byte, 1))
			return err
		})
		c := shortcutPort(t, h, b)
		c.asks(t, soon)
		server.Close()
		must(t, b.Close())
		eventually(t, settle, func() error { // the veth disappears with the namespace
			if r := h.Run(t.Context(), nil, "", "ip", "link", "show", "probe"); r.RC == 0 {
				return errors.New("the container's network namespace is still there")
			}
			return nil
		})
		if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("a connection to a container that has ended: %v", err)
		}
	}
}

// IPv6 has shortcuts too. The source is the host's address of that family.
func TestRootlessPortIPv6(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	one := user(t, h)
	b, _ := box(t, one)
	must(t, b.Up("lo"))
	tellsSource(t, b)
	address := func(text string) string {
		for _, f := range strings.Fields(text) {
			if p, err := netip.ParsePrefix(f); err == nil && p.Addr().Is6() && !p.Addr().IsLinkLocalUnicast() {
				return p.Addr().String()
			}
		}
		t.Fatalf("no IPv6 address in %s", text)
		return ""
	}
	userRun(t, one.Weave("expose"))
	host := address(userRun(t, one.Weave("ps", "weave:expose")))
	container := address(userRun(t, b.RunInside("ip", "-6", "addr", "show", "dev", "ethwe")))
	userRun(t, one.Weave("service", "export", "8080", "["+container+"]:80"))
	eventually(t, settle, func() error {
		c, err := h.Dial("127.0.0.1:8080", soon)
		if err != nil {
			return err // the address may still be tentative
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(soon))
		from := make([]byte, len(host)+1)
		if _, err := io.ReadFull(c, from); err != nil {
			return err
		}
		if string(from) != host+"\n" {
			t.Fatalf("the container sees %q connect instead of %s", from, host)
		}
		if shortcuts(t, b) == 0 {
			return errors.New("connections go by the switch")
		}
		return nil
	})
}

// A container with a firewall gets no shortcut. Its connections would arrive on lo, which a firewall may trust.
func TestRootlessPortFirewall(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	one := user(t, h, "--log-level=debug")
	b := published(t, one)
	tellsSource(t, b)
	userRun(t, b.RunInside("nft", "add", "table", "inet", "mine"))
	userRun(t, one.Weave("expose", portHost+"/24"))
	userRun(t, one.Weave("service", "export", "8080", portContainer+":80"))
	eventually(t, settle, func() error {
		connectPort(t, h)
		if !strings.Contains(one.Log(), "nftables has a table mine") {
			return errors.New("the log has no reason")
		}
		return nil
	})
	connectPort(t, h)
	if n := shortcuts(t, b); n > 0 {
		t.Errorf("%d connections go past the firewall", n)
	}
	if rules := userRun(t, b.RunInside("ip", "rule")); strings.Contains(rules, "fwmark") {
		t.Errorf("the container has rules\n%s", rules)
	}
}
