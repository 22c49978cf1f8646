package host

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"
)

func TestProxyHeaderBytes(t *testing.T) {
	at := netip.MustParseAddrPort
	for want, got := range map[string][]byte{
		"20 00 0000":                             LocalProxyHeader(),
		"21 11 000c c0000207 c6336401 d431 01bb": proxyHeader(at("192.0.2.7:54321"), at("198.51.100.1:443")),
		"21 21 0024 fe800000000000000000000000000007 20010db8000000000000000000000001 d431 0019": proxyHeader(
			at("[fe80::7%eth0]:54321"), at("[2001:db8::1]:25")),
	} {
		if hex.EncodeToString(got) != "0d0a0d0a000d0a515549540a"+strings.ReplaceAll(want, " ", "") {
			t.Errorf("got %x, want the signature and %s", got, want)
		}
	}
}

// The target gets the header before the client has sent anything, and the client's data after it.
func TestPublishProxied(t *testing.T) {
	a, b, _ := pair(t, Config{})
	relay := NewRelay()
	defer relay.Close()
	viaStack, err := a.PublishProxied(loopback, []netip.AddrPort{listenOverlay(t, b, addrB.Addr(), echo)}, func(netip.Addr) *Host { return nil })
	if err != nil {
		t.Fatal(err)
	}
	refusing := netip.MustParseAddrPort("127.0.0.1:1")
	viaKernel, err := relay.PublishProxied(netip.MustParseAddrPort("127.0.0.2:0"), []netip.AddrPort{refusing, listenReal(t, echo)})
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range []*Forward{viaStack, viaKernel} {
		c := dialTCP4(t, f.Addr())
		expectBytes(t, c, proxyHeader(addrPort(c.LocalAddr()), f.Addr()))
		exchange(t, c, LocalProxyHeader()) // a client's own header is only data
		c.Close()
	}
}

func expectBytes(t *testing.T, c net.Conn, want []byte) {
	t.Helper()
	got := make([]byte, len(want))
	_ = c.SetReadDeadline(time.Now().Add(10 * time.Second))
	if _, err := io.ReadFull(c, got); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("got %x, %v, want %x", got, err, want)
	}
}

// The policy judges a header that takes a shortcut, as it does the data.
func TestProxyHeaderOnShortcut(t *testing.T) {
	g := &gate{}
	h := newHost(t, 1, Config{Shortcuts: g}, addrA)
	from := netip.AddrPortFrom(addrA.Addr(), 1000)
	to := netip.AddrPortFrom(addrB.Addr(), 80)
	inner, container := tcpPair(t)
	s := &shortcut{TCPConn: inner, h: h, to: newSegments(from, to)}
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // so that nothing waits for the policy
	if err := sendFirst(ctx, s, LocalProxyHeader()); err != nil {
		t.Fatal(err)
	}
	expectBytes(t, container, LocalProxyHeader())
	g.shut.Store(true)
	if err := sendFirst(ctx, s, LocalProxyHeader()); !errors.Is(err, context.Canceled) {
		t.Errorf("against the policy, got %v", err)
	}
	if n, err := container.Read(make([]byte, 1)); n > 0 || timedOut(err) {
		t.Errorf("the container reads %d bytes and %v, want a reset", n, err)
	}
}
