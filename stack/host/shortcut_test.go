package host

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip/header"
)

// gate is a policy that forbids everything while it is shut.
type gate struct {
	shut   atomic.Bool
	judged atomic.Int64
}

func (g *gate) Socket(netip.Addr) (*os.File, context.Context) { return nil, nil }

func (g *gate) Permits([]byte, int) bool {
	g.judged.Add(1)
	return !g.shut.Load()
}

// tcpPair returns both ends of a local TCP connection.
func tcpPair(t *testing.T) (a, b *net.TCPConn) {
	t.Helper()
	l, err := net.Listen("tcp4", loopback.String())
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	out, err := net.Dial("tcp4", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	in, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { out.Close(); in.Close() })
	return out.(*net.TCPConn), in.(*net.TCPConn)
}

// carried joins a client with a container by a shortcut, until the returned function ends the container.
func carried(t *testing.T, g *gate) (client, container *net.TCPConn, end func()) {
	t.Helper()
	h := newHost(t, 1, Config{Shortcuts: g}, addrA)
	client, near := tcpPair(t)
	inner, container := tcpPair(t)
	until, end := context.WithCancel(context.Background())
	from, to := netip.AddrPortFrom(addrA.Addr(), 1000), netip.AddrPortFrom(addrB.Addr(), 80)
	s := &shortcut{TCPConn: inner, h: h, until: until, to: newSegments(from, to), of: newSegments(to, from)}
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.carry(t.Context(), near)
	}()
	t.Cleanup(func() { end(); <-done })
	return client, container, end
}

// Bytes arrive intact in both directions, and each direction closes independently.
func TestShortcutCarries(t *testing.T) {
	client, container, _ := carried(t, &gate{})
	text := bytes.Repeat([]byte("weave over and over "), 1<<18)
	for _, way := range [][2]*net.TCPConn{{client, container}, {container, client}} {
		sent := make(chan error, 1)
		go func() {
			_, err := way[0].Write(text)
			sent <- errors.Join(err, way[0].CloseWrite())
		}()
		got, err := io.ReadAll(way[1])
		if err = errors.Join(err, <-sent); err != nil || !bytes.Equal(got, text) {
			t.Errorf("%d bytes arrived of %d, %v", len(got), len(text), err)
		}
	}
}

// Data that the policy blocks continues once it is allowed. Nothing is lost.
func TestShortcutObeysPolicy(t *testing.T) {
	var g gate
	client, container, _ := carried(t, &g)
	g.shut.Store(true)
	if _, err := client.Write([]byte("late")); err != nil {
		t.Fatal(err)
	}
	_ = container.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	if n, err := container.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a forbidden segment: %d bytes, %v", n, err)
	}
	if g.judged.Load() == 0 {
		t.Error("nobody asked the policy")
	}
	g.shut.Store(false)
	_ = container.SetReadDeadline(time.Now().Add(10 * time.Second))
	word := make([]byte, 4)
	if _, err := io.ReadFull(container, word); err != nil || string(word) != "late" {
		t.Errorf("allowed again: %q, %v", word, err)
	}
}

// When the container goes away, the client gets a reset rather than a normal EOF.
func TestShortcutEndsWithContainer(t *testing.T) {
	client, _, end := carried(t, &gate{})
	end()
	_ = client.SetReadDeadline(time.Now().Add(10 * time.Second))
	if _, err := client.Read(make([]byte, 1)); err == nil || errors.Is(err, io.EOF) || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the client is told %v", err)
	}
}

// Without a pipe bytes are copied.
func TestMoverWithoutPipe(t *testing.T) {
	from, in := tcpPair(t)
	out, to := tcpPair(t)
	m, err := newMover(newPipes(), out, in)
	if err != nil {
		t.Fatal(err)
	}
	m.pipes.none = true
	if _, err := from.Write([]byte("word")); err != nil {
		t.Fatal(err)
	}
	n, err := m.take()
	if err = errors.Join(err, m.give()); err != nil || n != 4 {
		t.Fatalf("%d bytes, %v", n, err)
	}
	word := make([]byte, 4)
	if _, err := io.ReadFull(to, word); err != nil || string(word) != "word" {
		t.Errorf("%q, %v", word, err)
	}
	from.Close()
	if n, err := m.take(); n != 0 || err != nil {
		t.Errorf("at the end: %d bytes, %v", n, err)
	}
}

// The synthetic headers match the kernel's in all fields that a policy reads.
func TestSegments(t *testing.T) {
	from, to := netip.AddrPortFrom(addrA6.Addr(), 40000), netip.AddrPortFrom(addrB6.Addr(), 443)
	frame, size := newSegments(from, to).next(tcpSYN, 7)
	ip := header.IPv6(frame[etherLen:])
	tcp := header.TCP(ip[header.IPv6MinimumSize:])
	if size != len(frame)+7 || len(tcp) != header.TCPMinimumSize || !tcp.Flags().Contains(header.TCPFlagSyn) ||
		tcp.SourcePort() != 40000 || tcp.DestinationPort() != 443 || ip.DestinationAddress() != to.Addr() {
		t.Errorf("%d bytes: %x", size, frame)
	}
}
