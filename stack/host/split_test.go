package host

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/iotest"
)

func TestSOCKSHoweverSplit(t *testing.T) {
	const text = "\x05\x01\x00" + "\x05\x01\x00\x03\x03web\x00\x50" + "data"
	for name, r := range map[string]io.Reader{"at once": strings.NewReader(text), "by bytes": iotest.OneByteReader(strings.NewReader(text))} {
		if methods, err := readSOCKSMethods(r); err != nil || len(methods) != 1 {
			t.Errorf("%s: methods %v, %v", name, methods, err)
		}
		host, port, err := readSOCKSRequest(r)
		rest, _ := io.ReadAll(r)
		if err != nil || host != "web" || port != 80 || string(rest) != "data" {
			t.Errorf("%s: %s:%d, then %q, %v", name, host, port, rest, err)
		}
	}
}

// A byteListener accepts connections that read one byte at a time.
type byteListener struct{ net.Listener }

func (l byteListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return byteConn{c.(stream)}, nil
}

type byteConn struct{ stream }

func (c byteConn) Read(p []byte) (int, error) { return iotest.OneByteReader(c.stream).Read(p) }

func TestHTTPConnectByBytes(t *testing.T) {
	a, b, _ := pair(t, Config{})
	port := listenOverlay(t, b, netip.IPv4Unspecified(), echo).Port()
	l, err := net.Listen("tcp4", loopback.String())
	if err != nil {
		t.Fatal(err)
	}
	p, err := a.Proxy(byteListener{l}, func(context.Context, string) ([]netip.Addr, Dialer, error) {
		return []netip.Addr{addrB.Addr()}, a.Dial, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	got := talk(t, p.Addr().String(), fmt.Appendf(nil, "CONNECT web:%d HTTP/1.1\r\nHost: x\r\n\r\ndata", port))
	if want := "HTTP/1.1 200 Connection established\r\n\r\ndata"; string(got) != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
